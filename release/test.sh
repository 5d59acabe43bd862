#!/usr/bin/env bash
# Installs each artefact in target/release-artefacts in a clean root, and uses it, in namespaces of its own.
#   CARGO_INSTALL=1   also installs the command line with `cargo install --git` from this repository, which takes some minutes
set -euo pipefail
cd "$(dirname "$0")/.."

version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
fail() { echo "release-test: $*" >&2; exit 1; }
passed() { echo "release-test: ok: $*"; }

if [ "${1:-}" != inside ]; then
  [ "$(id -u)" -eq 0 ] || fail "needs root, for namespaces and chroot"
  [ -f target/release-artefacts/SHA256SUMS.sig ] || fail "no artefacts: run make release first"
  if [ -n "${CARGO_INSTALL:-}" ]; then
    cargo install --quiet --locked --git "file://$PWD" --root target/cargo-install --force ferrolb-cli
    [ "$(target/cargo-install/bin/ferrolb --version)" = "ferrolb $version" ] || fail "cargo install gave another version"
    passed "cargo install --git"
  fi
  # Nothing that is started in there outlives it or reaches another network.
  exec unshare --net --mount --pid --fork --kill-child --mount-proc release/test.sh inside
fi

architecture=$(dpkg --print-architecture)
artefacts=$PWD/target/release-artefacts
archive=$artefacts/ferrolb-$version-linux-$architecture.tar.gz
work=$(mktemp -d)
root=$work/root
# The daemons run in the root: first they go, then its mounts.
trap 'set +e; kill $(jobs -p) 2>/dev/null; wait; umount "$root/proc" 2>/dev/null; rm -rf --one-file-system "$work"' EXIT
mount -t tmpfs tmpfs /run
ip link set lo up

within() { # seconds command...: the command succeeds within this time
  local end=$((SECONDS + $1))
  shift
  until "$@" >/dev/null 2>&1; do
    [ "$SECONDS" -lt "$end" ] || return 1
    sleep 0.2
  done
}

block() { # page beginning: the page's block of commands that begins so
  awk -v beginning="$2" '/^```/ { inside = 0 } before == "```sh" && index($0, beginning) == 1 { inside = found = 1 }
    inside { print } { before = $0 } END { exit !found }' "$1" || fail "$1 has no block that begins with $2"
}

commands=$(block "docs/install.md" "openssl dgst")
(cd "$artefacts" && eval "$commands" >/dev/null && sha256sum --quiet --check SHA256SUMS) || fail "wrong checksums or signature"
passed "checksums and their signature"

# --- The archive, in a root with nothing else -----------------------------------------------------------------------------------
mkdir "$work/archive"
tar --extract --file "$archive" --directory "$work/archive" --strip-components 1
for program in ferrolb ferrolb-controller ferrolb-speaker; do
  [ "$(chroot "$work/archive" "/$program" --version)" = "$program $version" ] || fail "$program of the archive has another version"
done
bash -n "$work/archive/completions/ferrolb.bash"
passed "archive of static programs"

grep -q "sha256: $(sha256sum "$archive" | cut -d' ' -f1)\$" "$artefacts/ferrolb.yaml" || fail "wrong checksum in the krew manifest"
if command -v krew >/dev/null; then
  KREW_ROOT=$work/krew krew install --manifest "$artefacts/ferrolb.yaml" --archive "$archive"
  "$work/krew/bin/kubectl-ferrolb" --version
fi
passed "krew manifest"

# --- The Debian package, in a root with a shell for its scripts -----------------------------------------------------------------
install -d "$root"/{bin,dev,etc,proc,run,tmp,var/lib/dpkg/{info,updates}}
install "$(command -v busybox)" "$root/bin/busybox"
for applet in chgrp chmod id ln mkdir rm rmdir sh; do ln -s busybox "$root/bin/$applet"; done
touch "$root/dev/null" "$root/var/lib/dpkg/status"
# The root has no useradd: the user exists already, as on hosts that share their manifests.
account=999
echo "ferrolb:x:$account:$account::/nonexistent:/bin/false" >"$root/etc/passwd"
echo "ferrolb:x:$account:" >"$root/etc/group"
chmod 755 "$work"
dpkg --root="$root" --force-depends --install "$artefacts"/ferrolb_*_"$architecture".deb >"$work/dpkg" 2>&1 || fail "$(cat "$work/dpkg")"
(cd "$root" && md5sum --quiet --check var/lib/dpkg/info/ferrolb.md5sums) || fail "wrong md5sums"
units=$root/usr/lib/systemd/system

startable() { # daemon: the conditions of its unit hold
  local condition path
  while IFS='=' read -r condition path; do
    case $condition in
      ConditionDirectoryNotEmpty) [ -n "$(ls -A "$root$path")" ] || return 1 ;;
      ConditionPathExists) [ -e "$root$path" ] || return 1 ;;
      *) fail "unknown to this test: $condition" ;;
    esac
  done < <(grep ^Condition "$units/$1.service")
}
start() { # daemon: as systemd would
  local command bounding ambient
  startable "$1" || fail "$1 is configured and would not start"
  grep -qx User=ferrolb "$units/$1.service" || fail "$1 would run as root"
  if [ -d "$root/etc/systemd/system/$1.service.d" ]; then
    sed -n 's/^ExecStartPre=+//p' "$root/etc/systemd/system/$1.service.d"/*.conf | sh -e
  fi
  command=$(sed -n 's/^ExecStart=//p' "$units/$1.service")
  bounding=-all,+sys_chroot$(sed -n 's/^CapabilityBoundingSet=//p' "$units/$1.service" | sed 's/ *CAP_/,+/g')
  ambient=-all,+sys_chroot$(sed -n 's/^AmbientCapabilities=//p' "$units/$1.service" | sed 's/ *CAP_/,+/g')
  setpriv --reuid $account --regid $account --clear-groups \
    --bounding-set="${bounding,,}" --inh-caps="${ambient,,}" --ambient-caps="${ambient,,}" \
    chroot "$root" /bin/sh -c ". /etc/default/ferrolb; exec ${command//%H/host-1}" >"$work/$1.log" 2>&1 &
}

if command -v systemd-analyze >/dev/null; then
  # It looks for the programs outside of the root, and so always fails.
  systemd-analyze verify --man=no "$units"/ferrolb-*.service >"$work/units" 2>&1 || true
  grep ferrolb- "$work/units" | grep -v "is not executable" && fail "wrong units"
fi
for daemon in ferrolb-controller ferrolb-speaker; do
  ! startable "$daemon" || fail "$daemon would start before it is configured"
done

ip netns add client
ip link add lan type veth peer name lan netns client
ip address add 192.0.2.1/24 dev lan
ip link set lan up
ip -n client address add 192.0.2.2/24 dev lan
ip -n client link set lan up
mount --bind /proc "$root/proc"
install -d -o $account "$root/run/ferrolb"

# The manual's steps, with its paths in the root, which has neither apt nor systemd.
apt() { [ -f "$artefacts/${2/amd64/$architecture}" ] || fail "the manual installs $2, which is no artefact"; }
systemctl() { for daemon in "${@:3}"; do start "$daemon"; done; }
ferrolb() {
  within 30 ip netns exec client ping -c 1 -W 1 192.0.2.10 ||
    fail "192.0.2.10 does not answer: $(tail -n 20 "$work"/*.log; find "$root/etc/ferrolb/manifests/" -type f; ip -n client neighbour)"
  chroot "$root" /usr/bin/ferrolb "$@"
}
commands=$(block "docs/plain-hosts.md" "apt install" | sed -E "s# /(etc|usr)/# $root/\1/#g; s/-g ferrolb/-g $account/")
eval "$commands"
[ -d "$root/var/lib/ferrolb/manifests/status" ] || fail "the status is not below /var/lib"
passed "Debian package: both daemons run, and the address answers on the network"
jobs -p | xargs kill
wait
dpkg --root="$root" --purge ferrolb >"$work/dpkg" 2>&1 || fail "$(cat "$work/dpkg")"
if [ -e "$root/usr/bin/ferrolb" ] || [ -e "$root/var/lib/ferrolb/manifests/status" ]; then fail "files of the package stay after its removal"; fi
[ -e "$root/var/lib/ferrolb/manifests/host.yaml" ] || fail "the user's manifests went with the package"
[ -e "$root/etc/ferrolb/gossip.key" ] || fail "the user's key went with the package"
passed "removal of the Debian package"

chroot "$root" /bin/sh -s configure 0.2.0 <release/debian/postinst
grep -qx User=root "$root/etc/systemd/system/ferrolb-speaker.service.d/10-root.conf" || fail "an update from 0.2.0 loses access to root's files"
passed "update of the Debian package from a version that ran as root"

# --- The chart from its archive, and both from a registry ------------------------------------------------------------------------
helm=$(command -v helm) || helm=$(lab/kubernetes/get.sh helm)/helm
"$helm" template ferrolb "$artefacts/ferrolb-$version.tgz" --namespace ferrolb-system >"$work/rendered"
grep -q "image: .*ferrolb:$version" "$work/rendered" || fail "the chart installs another image"
passed "chart from its archive"

if ! command -v cosign >/dev/null; then
  echo "release-test: skipped: registry (cosign is missing)"
  exit
fi
cat >"$work/registry.yaml" <<CONFIGURATION
version: 0.1
log: {level: error, accesslog: {disabled: true}}
storage: {filesystem: {rootdirectory: $work/registry}}
http: {addr: "127.0.0.1:5000"}
CONFIGURATION
docker-registry serve "$work/registry.yaml" >"$work/registry.log" 2>&1 &
within 10 curl --noproxy '*' --silent --fail http://127.0.0.1:5000/v2/ || fail "docker-registry does not start: $(cat "$work/registry.log")"
cp -r "$artefacts" "$work/artefacts"
# Owners may have capital letters, names of images may not.
REGISTRY=127.0.0.1:5000/Owner ARTEFACTS=$work/artefacts SIGNING_KEY="" release/publish.sh >"$work/publish" 2>&1 || fail "$(cat "$work/publish")"
image=127.0.0.1:5000/owner/ferrolb:$version
# The manual's installation, only rendered: there is no cluster.
helm() { "$helm" template "${@:2}" --version "$version" --plain-http; }
commands=$(block "docs/develop/releases.md" "make release REGISTRY" | sed '1d; s#HOST/OWNER#127.0.0.1:5000/owner#')
(cd "$work" && touch values.yaml && eval "$commands") >"$work/rendered"
grep -q "image: \"\?$image\"\?\$" "$work/rendered" || fail "the chart in the registry installs another image"
skopeo inspect --tls-verify=false "docker://$image" >/dev/null
verify=(--key "$work/artefacts/signing-key.pub" --insecure-ignore-tlog --allow-http-registry)
cosign verify "${verify[@]}" "$image" >/dev/null 2>&1 || fail "the image's signature is wrong"
cosign verify "${verify[@]}" "127.0.0.1:5000/owner/charts/ferrolb:$version" >/dev/null 2>&1 || fail "the chart's signature is wrong"
passed "image and chart from a registry, with their signatures"

commands=$(block "docs/install.md" "skopeo copy" |
  sed "s#target/image/ferrolb#target/release-artefacts/ferrolb-image#; s#amd64#$architecture#; s#registry.example#127.0.0.1:5000#")
eval "$commands --quiet --dest-tls-verify=false"
passed "image pushed from its archive"
