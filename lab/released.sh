#!/bin/bash
# released.sh FOLDER: builds the image and the chart of the previous release from its commit, once, into FOLDER/VERSION.
# The programs are static like the released ones, but not optimised, which would take several times as long.
set -euo pipefail
folder=$(realpath --canonicalize-missing "$1")
cd "$(dirname "$0")/.."

# lab/src/releases.rs names the same version.
version=0.5.0
commit=e3846c7a
target=$(uname -m)-unknown-linux-gnu
work=$PWD/target/released

[[ ! -d $folder/$version ]] || exit 0
git cat-file -e "$commit" || { echo "released: this clone lacks $commit ($version): run git fetch --unshallow" >&2; exit 1; }

echo "released: building $version (some minutes) ..."
rm -rf "$work"
mkdir -p "$work"/{source,result} "$folder"
git archive "$commit" | tar --extract --directory "$work/source"
RUSTFLAGS='-Ctarget-feature=+crt-static -Cstrip=symbols' CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false cargo build --quiet --locked \
  --manifest-path "$work/source/Cargo.toml" --target-dir "$work" --target "$target" --package=ferrolb-{cli,controller,speaker}

cargo run --quiet --locked --package ferrolb-release --bin image -- \
  --programs "$work/$target/debug" --name "ferrolb:$version" --output "$work/result"
"$(lab/kubernetes/get.sh helm)/helm" package "$work/source/charts/ferrolb" --destination "$work/result"
mv "$work/result" "$folder/$version"
rm -rf "$work"
