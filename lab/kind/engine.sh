#!/bin/bash
# engine.sh FOLDER CGROUP: runs the Docker engine of a lab, with its data in FOLDER and its containers below that control group.
# The lab starts it in the switch, in a mount namespace of its own.
set -euo pipefail
folder=$1
cgroup=$2

# Docker raises limits of the whole machine at its start. Only the settings of the lab's network stay writable.
mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,ro /proc/sys

# The machine's /sys lists the machine's interfaces.
mkdir "$folder/sys"
mount -t sysfs sysfs "$folder/sys"
mount --rbind /sys/fs/cgroup "$folder/sys/fs/cgroup"
mount --move "$folder/sys" /sys

# The lab has no name server.
echo "nameserver 127.0.0.1" >"$folder/resolv.conf"
[[ ! -e /etc/resolv.conf ]] || mount --bind "$folder/resolv.conf" /etc/resolv.conf
mount --make-rshared /

# The plugin `opt` would make /opt/containerd.
cat >"$folder/containerd.toml" <<END
version = 2
root = "$folder/containerd"
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]
END
containerd --config "$folder/containerd.toml" &

# Without packet rules the bridge stays a plain switch.
echo '{}' >"$folder/daemon.json"
exec dockerd --config-file "$folder/daemon.json" --host "$DOCKER_HOST" --containerd /run/containerd/containerd.sock \
  --data-root "$folder/docker" --cgroup-parent "/$cgroup" --bridge none --iptables=false --ip6tables=false --ip-forward=false
