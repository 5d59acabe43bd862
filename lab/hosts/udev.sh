#!/bin/bash
# udev.sh SETTING: starts the udev of get.sh on a host of the lab, with this line of sysctl.d. Its only rule is the one by which systemd
# applies sysctls to each new network device. It has a /dev of its own, since it also hears of the machine's devices.
set -euo pipefail
[[ -d /run/lab ]] || { echo "udev.sh: run it on a host of the lab" >&2; exit 1; }
[[ $1 == inside ]] || exec unshare --mount "$0" inside "$@"
root=$("$(dirname "$0")/get.sh" udev)

mount -t tmpfs tmpfs /run
mount -t sysfs sysfs /sys
mount -t overlay overlay -o "lowerdir=$root/usr:/usr" /usr
mkdir -p /run/{dev,udev/rules.d,sysctl.d}
touch /run/dev/null
mount --bind /dev/null /run/dev/null
mount --rbind /run/dev /dev

grep systemd-sysctl /usr/lib/udev/rules.d/99-systemd.rules | grep 'SUBSYSTEM=="net"' >/run/udev/rules.d/99-systemd.rules
echo "$2" >/run/sysctl.d/50-host.conf
for folder in {/etc,/usr/lib}/{udev/rules.d,sysctl.d}; do
  [[ ! -d $folder ]] || mount -t tmpfs tmpfs "$folder"
done
/usr/lib/systemd/systemd-udevd --daemon </dev/null >/run/udev.log 2>&1
