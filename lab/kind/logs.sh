#!/bin/bash
# logs.sh NAME: exports the logs of a lab's cluster on kind to target/kind/logs/NAME: those of its nodes and pods, and the lab's own.
set -euo pipefail
folder=$(realpath "$(dirname "$0")/../..")/target/kind/logs/$1

rm -rf "$folder"
mkdir -p "$folder"
cp --recursive /run/lab/logs "$folder/lab"
# It fails for a node that has crashed, and exports the others.
kind export logs "$folder" >"$folder/export.log" 2>&1 || true
echo "$folder"
