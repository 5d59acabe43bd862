#!/bin/bash
# unpack.sh SUITE FOLDER PACKAGE...: unpacks packages into a folder, without their dependencies. SUITE and exit code 3 are as for apt.sh.
set -euo pipefail
here=$(dirname "$(realpath "$0")")

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
(cd "$work" && "$here/apt.sh" "$1" apt-get -qq download "${@:3}")

# Up to Debian 12, packages have files in /bin, /lib and /sbin.
for name in bin lib sbin; do
  mkdir -p "$2/usr/$name"
  ln --symbolic --force --no-dereference "usr/$name" "$2/$name"
done
for package in "$work"/*.deb; do
  dpkg-deb --fsys-tarfile "$package" | tar --extract --keep-directory-symlink --no-same-owner --directory "$2"
done
