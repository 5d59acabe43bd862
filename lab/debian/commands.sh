#!/bin/bash
# commands.sh FOLDER PACKAGE...: makes the commands of packages available in FOLDER/commands, for a user who cannot install them.
set -euo pipefail
shopt -s nullglob
here=$(dirname "$(realpath "$0")")
root=$1/root

needed=$("$here/apt.sh" host apt-get --simulate --no-install-recommends install "${@:2}" | awk '$1 == "Inst" { print $2 }')
mapfile -t packages <<<"$needed"
"$here/unpack.sh" host "$root" "${packages[@]}"

libraries=$root/usr/lib/$(cc -print-multiarch)
mkdir -p "$1/commands"
for program in "$root"/usr/{bin,sbin}/*; do
  # Some are links to where the package would be installed.
  [[ -x $program ]] || continue
  printf '#!/bin/sh\nLD_LIBRARY_PATH=%s exec %s "$@"\n' "${libraries@Q}" "${program@Q}" >"$1/commands/${program##*/}"
  chmod +x "$1/commands/${program##*/}"
done
