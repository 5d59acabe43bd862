#!/bin/bash
# Gets Debian's BIRD 1.6, of which Calico's BIRD is a fork, and prints the folder with `bird` and `birdc`.
# The package conflicts with bird2, so it is unpacked per user, not installed.
set -euo pipefail
unpack=$(dirname "$(realpath "$0")")/../debian/unpack.sh

folder=${FERROLB_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/ferrolb}/bird-1.6

# A second run waits for the first one's download.
mkdir -p "$folder"
cd "$folder"
exec 9>.lock
flock 9

if [[ ! -d bin ]]; then
  # Debian 13 no longer has the package. Ubuntu knows no archive of Debian, and has it in its own.
  "$unpack" bookworm package bird >&2 || "$unpack" host package bird >&2 ||
    { echo "calico: this needs the package bird (1.6): run it on Debian or Ubuntu 24.04, with a network" >&2; exit 1; }
  mv package/usr/sbin bin
  rm -r package
fi
echo "$folder/bin"
