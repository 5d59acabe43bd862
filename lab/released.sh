#!/bin/bash
# released.sh FOLDER [VERSION...]: builds the image and the chart of earlier releases from their commits, each once, into FOLDER/VERSION.
# The programs are static like the released ones, but not optimised, which would take several times as long.
set -euo pipefail
folder=$(realpath --canonicalize-missing "$1")
cd "$(dirname "$0")/.."

declare -A commits=([0.1.0]=164420c7 [0.2.0]=7a26078c [0.3.0]=df534a16 [0.4.0]=2506eec4 [0.5.0]=e3846c7a)
versions=("${@:2}")
[[ $# -gt 1 ]] || versions=("${!commits[@]}")
target=$(uname -m)-unknown-linux-gnu
work=$PWD/target/released

for version in "${versions[@]}"; do
  commit=${commits[$version]:?is no release; choose among ${!commits[*]}}
  [[ ! -d $folder/$version ]] || continue
  git cat-file -e "$commit" || { echo "released: this clone lacks $commit ($version): run git fetch --unshallow" >&2; exit 1; }

  echo "released: building $version (some minutes) ..."
  rm -rf "$work"/{source,result}
  mkdir -p "$work"/{source,result} "$folder"
  # With the files' own times, cargo would take the programs of another release for current.
  git archive "$commit" | tar --extract --touch --directory "$work/source"
  RUSTFLAGS='-Ctarget-feature=+crt-static -Cstrip=symbols' CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false cargo build --quiet --locked \
    --manifest-path "$work/source/Cargo.toml" --target-dir "$work" --target "$target" --package=ferrolb-{cli,controller,speaker}

  cargo run --quiet --locked --package ferrolb-release --bin image -- \
    --programs "$work/$target/debug" --name "ferrolb:$version" --output "$work/result"
  "$(lab/kubernetes/get.sh helm)/helm" package "$work/source/charts/ferrolb" --destination "$work/result"
  mv "$work/result" "$folder/$version"
done
rm -rf "$work"
