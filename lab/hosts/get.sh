#!/bin/bash
# Unpacks tools that hosts have, and prints their folder: `nft-VERSION` of three releases of Debian, and `firewalld` and `ufw` below `root`.
# They are not installed, so they cannot touch this machine's firewall. All is kept per user.
set -euo pipefail
cd "$(dirname "$0")"

folder=${FERROLB_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/ferrolb}/hosts-$(sha256sum get.sh | head -c 8)

# A second run waits for the first one.
mkdir -p "$folder"
exec 9>"$folder/.lock"
flock 9
work=$folder/.work
trap 'rm -rf "$work"' EXIT

# unpack TARGET APT-ARGUMENT...
unpack() {
  (cd "$work" && apt-get -qq -o "APT::Sandbox::User=$(id -un)" download "${@:2}")
  for package in "$work"/*.deb; do
    dpkg-deb --extract "$package" "$1"
    rm "$package"
  done
}

# unpack_nft SUITE VERSION: with package lists and a C library of its own.
unpack_nft() {
  local root=$folder/$1 libraries loader
  local options=(-o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$work/lists"
    -o "Dir::Cache=$work" -o Dir::State::status=/dev/null)
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $archive $1 main" >"$work/sources.list"
  apt-get -qq -o "APT::Sandbox::User=$(id -un)" "${options[@]}" update
  unpack "$root" "${options[@]}" nftables libnftables1 libnftnl11 libmnl0 libxtables12 libjansson4 libgmp10 libedit2 libtinfo6 libbsd0 libmd0 libc6

  libraries=$(find "$root" -type d -name '*-linux-gnu' -printf '%p:')
  loader=$(find "$root" -path '*-linux-gnu/ld-linux*' -print -quit)
  printf '#!/bin/sh\nexec "%s" --library-path "%s" "%s" "$@"\n' "$loader" "${libraries%:}" "$root/usr/sbin/nft" >"$folder/nft-$2"
  chmod +x "$folder/nft-$2"
  "$folder/nft-$2" --version | grep -F "v$2 "
}

if [[ ! -e $folder/.complete ]]; then
  # shellcheck disable=SC2016
  archive=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' 2>/dev/null | sort -u | grep -m 1 .) ||
    { echo "no archive of Debian is known: run apt-get update on Debian" >&2; exit 3; }
  mkdir -p "$work/lists/partial"
  unpack_nft bullseye 0.9.8
  unpack_nft bookworm 1.0.6
  unpack_nft trixie 1.1.3
  unpack "$folder/root" firewalld python3-firewall ufw
  touch "$folder/.complete"
fi >&2
echo "$folder"
