#!/bin/bash
# Prepares one of GitHub's Ubuntu runners for the tests, which run as root.
set -euo pipefail

[[ ${RUNNER_ENVIRONMENT:-} == github-hosted ]] || { echo "$0 deletes software: it runs only on GitHub's own runners" >&2; exit 1; }

# A runner is only sure to have 14 GB free, and the builds of Rust and Go take more.
sudo rm -rf /usr/local/lib/android /usr/share/dotnet

# Clusters need it, and Docker no longer loads it (moby/moby#48948).
sudo modprobe br_netfilter

# Some processes of the lab drop root's privileges, and then run programs of the checkout or make user namespaces.
chmod o+x "$HOME"
sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0

# Git must know that root may read this user's checkout.
sudo git config --system --add safe.directory "$PWD"
