#!/bin/bash
# Gets what a cluster on kind needs, and prints the folder that holds it on stdout, progress on stderr. The folder has the programs
# `kind`, `dockerd` and `docker`, and the node image `node.tar`. All is kept per user and version.
#
# The node image is kind's own where this machine's Docker engine can pull it. Otherwise node-image.sh builds one.
set -euo pipefail
PATH="$PATH:/usr/sbin:/sbin"
cd "$(dirname "$0")"

say() { echo "kind: $*" >&2; }

kind=v0.33.0
# The default of that version of kind (pkg/apis/config/defaults/image.go).
image=kindest/node:v1.37.0@sha256:a1ed56cfb0e7b93589bdf97c8cd566405a265939e3620fc4f5de89adff580ae5
# Docker 20.10 starts no privileged container on a machine that withholds a capability. Debian 13 has this version.
oldest_docker=26

recipe=$(find get.sh node-image.sh node ../kubernetes/get.sh -type f | LC_ALL=C sort | xargs cat | sha256sum | head -c 8)
folder=${FERROLB_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/ferrolb}/kind-$recipe

# A second run waits for the first one.
mkdir -p "$folder"
exec 9>"$folder/.lock"
flock 9
work=$folder/.work
rm -rf "$work"
mkdir "$work"
trap 'rm -rf "$work"' EXIT

# The archive of Debian that this machine uses.
debian_archive() {
  # shellcheck disable=SC2016
  apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' 2>/dev/null | sort -u | grep -m 1 . ||
    { say "no archive of Debian is known: run apt-get update, or install and start Docker $oldest_docker or newer"; exit 1; }
}

# Unpacks Docker from Debian 13. It runs with the containerd and runc of Debian 12.
unpack_docker() {
  ../debian/unpack.sh trixie "$work/docker" docker.io docker-cli
  mv "$work"/docker/usr/*bin/{docker,docker-proxy,dockerd} "$folder"
}

if [[ ! -x $folder/kind ]]; then
  command -v go >/dev/null || { say "go is missing: install it"; exit 1; }
  say "building kind $kind once into $folder ..."
  CGO_ENABLED=0 GOBIN=$work go install -trimpath "sigs.k8s.io/kind@$kind" >&2
  mv "$work/kind" "$folder"
fi

if [[ ! -x $folder/dockerd ]]; then
  installed=$(dockerd --version 2>/dev/null | grep -oE '[0-9]+' | head -n 1) || true
  if [[ ${installed:-0} -ge $oldest_docker ]]; then
    ln --symbolic --force "$(command -v docker)" "$(command -v dockerd)" "$folder"
  else
    say "unpacking Docker once into $folder ..."
    unpack_docker >&2
  fi
fi

if [[ ! -f $folder/node.tar ]]; then
  if docker info >/dev/null 2>&1 && docker pull "$image" >&2; then
    docker save --output "$work/node.tar" "$image"
  else
    say "no Docker engine here can pull kind's node image: building one once into $folder ..."
    archive=$(debian_archive)
    ./node-image.sh "$archive" "$work" >&2
  fi
  mv "$work/node.tar" "$folder"
fi
echo "$folder"
