#!/usr/bin/env bash
# Installs what ferrolb's build, lab and tests need and this machine lacks. Idempotent; says what it does.
# setup.sh [keepalived] [cluster] [routers] [bgp] [ndisc6] [hosts] [kernel] [kernel-arm64] [arm64] [kind] [browser] [quic] [lint] [clang] [release] [conformance] [compare]: also the peer that benches compare with; what the nodes of
# a cluster run, and who watches them; the routers of the lab; those and the others that BGP is tried with; the client that NDP is tried with;
# what firewalld, ufw and the CNI plugins need; what boots Debian's kernel and tests on it; what emulates arm64; what compiles for it; what builds a node image for kind; the browser that tests the live page; the client of HTTP/3; what assembles for macOS; what packs a release and tests it; what Kubernetes' own tests run in pods; the router and the capture of the comparison with MetalLB.
set -euo pipefail

declare -A package=(
  [ip]=iproute2 [nft]=nftables [conntrack]=conntrack [curl]=curl [cc]=gcc [ps]=procps [nsenter]=util-linux [mount]=mount [ping]=iputils-ping
  [openssl]=openssl
)
# gcc only recommends the files that it links with.
[[ $(cc -print-file-name=crt1.o 2>/dev/null) == /* ]] || package[crt1.o]=libc6-dev
for extra in "$@"; do
  case "$extra" in
    # GoBGP takes many routes over gRPC only.
    keepalived) package[keepalived]=keepalived
      [ -d /usr/lib/python3/dist-packages/grpc ] || package[/usr/lib/python3/dist-packages/grpc]=python3-grpcio ;;
    # No program of network plugins is on the PATH: one of them stands for all.
    cluster) package+=([containerd]=containerd [runc]=runc [iptables]=iptables [ipset]=ipset [strip]=binutils [prometheus]=prometheus [/usr/bin/python3]=python3)
      [ -x /usr/lib/cni/bridge ] || package[/usr/lib/cni/bridge]=containernetworking-plugins ;;
    routers) package+=([bird]=bird2); [ -x /usr/lib/frr/bgpd ] || package[/usr/lib/frr/bgpd]=frr ;;
    # OpenBGPD and FRR both have a bgpd: theirs are told apart by bgpctl and by the folder.
    bgp) package+=([bird]=bird2 [gobgpd]=gobgpd [exabgp]=exabgp [bgpctl]=openbgpd [bgpdump]=bgpdump)
      [ -x /usr/lib/frr/bgpd ] || package[/usr/lib/frr/bgpd]=frr ;;
    conformance) package+=([nc.openbsd]=netcat-openbsd [wget]=wget) ;;
    compare) package+=([bird]=bird2 [tcpdump]=tcpdump) ;;
    ndisc6) package+=([ndisc6]=ndisc6) ;;
    hosts) package+=([dbus-daemon]=dbus-daemon [iptables]=iptables [socat]=socat)
      [ -x /usr/lib/cni/bridge ] || package[/usr/lib/cni/bridge]=containernetworking-plugins
      for module in dbus gi nftables; do
        [ -d /usr/lib/python3/dist-packages/$module ] || package[/usr/lib/python3/dist-packages/$module]=python3-$module
      done ;;
    kernel) package+=([qemu-system-x86_64]=qemu-system-x86 [depmod]=kmod [xz]=xz-utils [bird]=bird2 [arping]=iputils-arping [ndisc6]=ndisc6)
      package+=([ipset]=ipset [ipvsadm]=ipvsadm [iptables]=iptables)
      # The busybox of the package busybox needs libraries, which an initramfs lacks.
      [ -d /usr/share/doc/busybox-static ] || package[/usr/share/doc/busybox-static]=busybox-static ;;
    # Only a machine without a Docker engine builds a node image.
    kind) command -v dockerd >/dev/null || package+=([mmdebstrap]=mmdebstrap) ;;
    quic) package+=([gtlsclient]=ngtcp2-client) ;;
    browser) package+=([chromedriver]=chromium-driver) ;;
    arm64) package+=([aarch64-linux-gnu-gcc]=gcc-aarch64-linux-gnu)
      [ -f /usr/aarch64-linux-gnu/lib/libc.a ] || package[/usr/aarch64-linux-gnu/lib/libc.a]=libc6-dev-arm64-cross ;;
    kernel-arm64) package+=([qemu-system-aarch64]=qemu-system-arm) ;;
    lint) package+=([shellcheck]=shellcheck) ;;
    clang) package+=([clang]=clang) ;;
    release) package+=([busybox]=busybox-static [docker-registry]=docker-registry [dpkg-deb]=dpkg [jq]=jq [openssl]=openssl [skopeo]=skopeo) ;;
    *) echo "setup: unknown extra '$extra'; known are keepalived, cluster, routers, bgp, ndisc6, hosts, kernel, kernel-arm64, arm64, kind, browser, quic, lint, clang, release, conformance and compare" >&2; exit 2 ;;
  esac
done

# apt-get fails while another one runs, and two tiers of tests may start at once.
exec 9<"$0"
flock 9

# Programs for administrators are not on every user's PATH.
PATH="$PATH:/usr/sbin:/sbin"
here=$(dirname "$(realpath "$0")")
unpacked=${here%/*}/target/tools/packages
# What was unpacked for another distribution does not run, and root installs the real packages.
if [ "$(id -u)" -eq 0 ] || ! cmp --silent /etc/os-release "$unpacked/os-release"; then
  rm -rf "$unpacked"
fi
PATH="$PATH:$unpacked/commands"
missing=()
for program in "${!package[@]}"; do
  command -v "$program" >/dev/null || missing+=("${package[$program]}")
done

# Under sudo, which is only needed for extras, a user's cargo is not on the PATH.
if [ $# -eq 0 ] && ! command -v cargo >/dev/null; then
  echo "setup: cargo is missing; install Rust with rustup (the version is in rust-toolchain.toml)" >&2
  exit 1
fi
if [ ${#missing[@]} -eq 0 ]; then
  exit 0
fi
mapfile -t missing < <(printf '%s\n' "${missing[@]}" | sort -u)
if ! command -v apt-get >/dev/null; then
  echo "setup: please install: ${missing[*]} (Debian's names)" >&2
  exit 1
fi
if [ "$(id -u)" -ne 0 ]; then
  # The commands of every lab run from any folder; a compiler and the extras do not.
  if [[ $# -eq 0 && ! ${missing[*]} =~ gcc|libc6-dev ]]; then
    echo "setup: unpacking Debian packages into target/tools/packages: ${missing[*]}"
    "$here/debian/commands.sh" "$unpacked" "${missing[@]}" && cp /etc/os-release "$unpacked" && exit 0
  fi
  echo "setup: please install as root: apt-get install ${missing[*]}" >&2
  exit 1
fi
echo "setup: installing Debian packages: ${missing[*]}"
export DEBIAN_FRONTEND=noninteractive
# What is installed here is started by the lab and the tests, each with a configuration of its own; Debian's services would take
# ports and change routes of this machine. See policy-rc.d's README in init-system-helpers.
policy=/usr/sbin/policy-rc.d
if [ ! -e "$policy" ]; then
  trap 'rm -f "$policy"' EXIT
  printf '#!/bin/sh\nexit 101\n' >"$policy"
  chmod 755 "$policy"
fi
# A source that fails may be none that is needed.
apt-get update -qq || true
apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
if [ -d /run/systemd/system ]; then
  for service in bird frr gobgpd exabgp openbgpd keepalived prometheus docker-registry; do
    if printf '%s\n' "${missing[@]}" | grep -qx "${service/bird/bird2}"; then systemctl disable --quiet "$service" || true; fi
  done
fi
echo "setup: done"
