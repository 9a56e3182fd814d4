#!/usr/bin/env bash
# Builds the programs with the oldest Rust that README promises, which is `rust-version` in Cargo.toml.
#
#   tests/packages/oldest_rust.sh [check]
#
# The first call installs that Rust from conda-forge, with micromamba. With `check`, cargo generates no code.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
source scripts/steps.bash

version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
toolchain=${XDG_CACHE_HOME:-$HOME/.cache}/ringcask-rust-$version
if [ ! -x "$toolchain/bin/cargo" ] && ! download micromamba create --quiet --yes --prefix "$toolchain" --channel conda-forge "rust=$version"; then
    rm -rf "$toolchain"
    echo "oldest_rust.sh: Rust $version cannot be installed; it needs micromamba and conda-forge" >&2
    exit 1
fi

export PATH=$toolchain/bin:$PATH RUSTC=$toolchain/bin/rustc
"$RUSTC" --version | grep -F "rustc $version"
# Two compilers share nothing that they build, so this one gets a folder of its own.
cargo "${1:-build}" --quiet --locked --workspace --bins --target-dir "${CARGO_TARGET_DIR:-target}/rust-$version"
