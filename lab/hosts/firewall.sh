#!/bin/bash
# firewall.sh firewalld|ufw COMMANDS: starts a firewall of get.sh on a host of the lab, and runs the commands that configure it.
# The firewall's files exist only in a mount namespace, and its rules stay on the host.
set -euo pipefail
[[ -d /run/lab ]] || { echo "firewall.sh: run it on a host of the lab" >&2; exit 1; }
[[ $1 == inside ]] || exec unshare --mount "$0" inside "$@"
root=$("$(dirname "$0")/get.sh" firewalls)

mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /var/log
mkdir -p /run/{dbus,usr,usr.work,etc,etc.work}
for folder in usr etc; do
  mount -t overlay overlay -o "lowerdir=$root/$folder:/$folder,upperdir=/run/$folder,workdir=/run/$folder.work" "/$folder"
done
export PATH=/usr/sbin:/usr/bin:$PATH

if [[ $2 == ufw ]]; then
  ufw --force enable
else
  export DBUS_SYSTEM_BUS_ADDRESS=unix:path=/run/dbus/bus
  dbus-daemon --session --address "$DBUS_SYSTEM_BUS_ADDRESS" --fork
  firewalld --nofork --nopid --log-target console </dev/null >/run/firewalld.log 2>&1 &
  until firewall-cmd --state 2>/dev/null; do
    if ! kill -0 $! || ((SECONDS > 240)); then cat /run/firewalld.log >&2; exit 1; fi
    sleep 0.5
  done
fi
eval "$3"
