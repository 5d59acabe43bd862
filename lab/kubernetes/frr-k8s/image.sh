#!/bin/bash
# image.sh FOLDER ARCHIVE: packs the image frr-k8s:test, which stands for both images of FRR-K8s's chart. It has the programs of FRR-K8s
# from FOLDER, and the FRR of Debian 13. Exit code 3 is as for apt.sh.
set -euo pipefail
debian=$(dirname "$(realpath "$0")")/../../debian
work=$(mktemp --directory)
trap 'rm -rf "$work"' EXIT
root=$work/root

wanted=(frr frr-pythontools tini libpam-modules bash dash coreutils grep mawk sed util-linux)
plan=$("$debian/apt.sh" trixie apt-get install --simulate --no-install-recommends "${wanted[@]}")
mapfile -t packages < <(awk '$1 == "Inst" { print $2 }' <<<"$plan")
"$debian/unpack.sh" trixie "$root" "${packages[@]}"
rm -rf "$root"/usr/share/{doc,info,locale,man} "$root"/usr/lib/*/gconv "$root"/etc/frr/*
cp "$1"/{frr-k8s,frr-metrics,frr-status,statuscleaner,frr-reloader.sh} "$root"

# The users, paths and start script that the chart expects of FRR's own image.
cd "$root"
mkdir -p tmp run var/log/frr usr/lib64
chmod 1777 tmp
ln --symbolic usr/lib64 lib64
rm -rf var/run
ln --symbolic ../run var/run
ln --symbolic mawk usr/bin/awk
ln --symbolic ../bin/tini usr/sbin/tini
printf '%s\n' root:x:0:0::/:/bin/sh frr:x:100:101::/:/bin/sh >etc/passwd
printf '%s\n' root:x:0: frr:x:101: frrvty:x:102:frr >etc/group
rm etc/pam.d/*
printf '%s required pam_permit.so\n' auth account >etc/pam.d/frr
cat >usr/lib/frr/docker-start <<'END'
#!/bin/bash
log_success_msg() { echo "$@"; }
log_warning_msg() { echo "$@" >&2; }
log_failure_msg() { echo "$@" >&2; }
source /usr/lib/frr/frrcommon.sh
exec /usr/lib/frr/watchfrr $(daemon_list)
END
chmod +x usr/lib/frr/docker-start

# Without compiled modules, each reload of FRR would take seconds longer than with the original.
[[ $(id -u) -ne 0 ]] || chroot . python3 -m compileall -q /usr/lib/python3.13

cd "$work"
tar --create --file layer.tar --owner 0 --group 0 --directory root .
cat >config.json <<END
{"architecture": "$(dpkg --print-architecture)", "os": "linux", "config": {"Env": ["PATH=/usr/sbin:/usr/bin"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | head -c 64)"]}}
END
cat >manifest.json <<END
[{"Config": "config.json", "RepoTags": ["frr-k8s:test"], "Layers": ["layer.tar"]}]
END
tar --create --file "$2.new" manifest.json config.json layer.tar
mv "$2.new" "$2"
