#!/usr/bin/env bash
# Runs the commands of docs/INSTALL.md, "From source", with a repository of these sources. To be quick it does not optimize, and uses
# the libraries that are built already. It replaces the programs in target/debug, so no other test may run meanwhile.
set -euo pipefail
top=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
CARGO_INSTALL_ROOT=$(mktemp -d)
export CARGO_INSTALL_ROOT CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$top/target}
trap 'rm -rf "$CARGO_INSTALL_ROOT"' EXIT
cd "$CARGO_INSTALL_ROOT"

git init --quiet .
git --work-tree "$top" add --all
git -c user.name=test -c user.email=test@localhost commit --quiet --message sources

quick='--quiet --debug --locked --config=profile.dev.package.{bitcask,cluster,hashring}.opt-level=0'
commands=$(sed -n '/^## From source/,$s/^\$ //p' "$top/docs/INSTALL.md")
PATH=$PWD/bin:$PATH bash -exc "${commands/ADDRESS/file://$PWD $quick}"
ls bin/{ecs,kvserver,kvclient,kvbench} FOLDER/kvclient.1
