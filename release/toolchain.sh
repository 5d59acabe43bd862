#!/usr/bin/env bash
# toolchain.sh ARCH COMMAND...: runs a command with the variables that make cargo build for amd64 or arm64.
# Fails with the remedy if a compiler or a library is missing. Cargo would notice that only when it links, after a quarter of an hour.
set -euo pipefail
cd "$(dirname "$0")/.."

fail() { echo "$*" >&2; exit 1; }

case $1 in
  amd64 | x86_64) machine=x86_64 debian=amd64 ;;
  arm64 | aarch64) machine=aarch64 debian=arm64 ;;
  "$(uname -m)") machine=$1 ;;
  *) fail "ARCH is '$1', and must be amd64 or arm64" ;;
esac
target=$machine-unknown-linux-gnu

if [[ $machine == "$(uname -m)" ]]; then
  compiler=cc
  packages="gcc and libc6-dev on Debian and Ubuntu, or gcc and glibc-static on Fedora and RHEL"
else
  compiler=$machine-linux-gnu-gcc
  packages="gcc-${machine/_/-}-linux-gnu and libc6-dev-$debian-cross on Debian or Ubuntu"
  [[ $(id -u) -ne 0 || $debian != arm64 ]] || lab/setup.sh arm64 >&2
fi
command -v "$compiler" >/dev/null || fail "the C compiler $compiler is missing: install $packages"
[[ $("$compiler" -print-file-name=libc.a) == /* ]] || fail "the static C library libc.a is missing: install $packages"

if [[ $compiler != cc ]]; then
  name=${target//-/_}
  export "CARGO_TARGET_${name^^}_LINKER=$compiler"
fi

if [[ ! -d $(rustc --print target-libdir --target "$target") ]]; then
  rustup target add "$target" >&2 || fail "rustup cannot install Rust's standard library for $target"
fi

CARGO_BUILD_TARGET=$target exec "${@:2}"
