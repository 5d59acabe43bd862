#!/bin/bash
# get.sh nft|firewalls|udev: unpacks tools that hosts have, and prints their folder. It has `nft-VERSION` of three releases of Debian, or is a root
# with firewalld and ufw, or udev, of this machine's distribution. They are not installed, so they cannot touch its firewall. All is kept per user.
set -euo pipefail
cd "$(dirname "$0")"

folder=${FERROLB_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/ferrolb}/$1-$(cat get.sh /etc/os-release | sha256sum | head -c 8)

# A second run waits for the first one.
mkdir -p "$folder"
exec 9>"$folder/.lock"
flock 9

# unpack_nft SUITE VERSION: with a C library of its own.
unpack_nft() {
  local root=$folder/$1 libraries loader
  ../debian/unpack.sh "$1" "$root" nftables libnftables1 libnftnl11 libmnl0 libxtables12 libjansson4 libgmp10 libedit2 libtinfo6 libbsd0 libmd0 libc6

  libraries=$(find "$root" -type d -name '*-linux-gnu' -printf '%p:')
  loader=$(find "$root" -path '*-linux-gnu/ld-linux*' -print -quit)
  printf '#!/bin/sh\nexec "%s" --library-path "%s" "%s" "$@"\n' "$loader" "${libraries%:}" "$root/usr/sbin/nft" >"$folder/nft-$2"
  chmod +x "$folder/nft-$2"
  "$folder/nft-$2" --version | grep -F "v$2 "
}

if [[ ! -e $folder/.complete ]]; then
  if [[ $1 == nft ]]; then
    unpack_nft bullseye 0.9.8
    unpack_nft bookworm 1.0.6
    unpack_nft trixie 1.1.3
  elif [[ $1 == udev ]]; then
    ../debian/unpack.sh host "$folder" udev systemd libsystemd-shared libkmod2 libip4tc2 libseccomp2
  else
    ../debian/unpack.sh host "$folder" firewalld python3-firewall ufw
    # What the packages' installation does.
    /usr/bin/python3 -m compileall -q "$folder/usr/lib/python3"
    cp "$folder"/usr/share/ufw/{ufw.conf,iptables/*.rules} "$folder/etc/ufw"
  fi
  touch "$folder/.complete"
fi >&2
echo "$folder"
