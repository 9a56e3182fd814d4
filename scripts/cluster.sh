#!/usr/bin/env bash
# Starts a Ringcask cluster on this machine, causes the failures that clusters meet, and stops it again.
# `scripts/cluster.sh help` lists the commands.
#
# `kvclient local` does all of it; this script finds or builds the kvclient that does, the first of
#
#   the one in the folder RINGCASK_BINARIES     the one that was built last     one that is built now
#
# When a cluster is to be started, kvclient calls `scripts/cluster.sh build`, which builds the programs and prints their
# folder, and leaves the rest to the kvclient that was built.
set -euo pipefail

top=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# Tells kvclient that commands are spelt scripts/cluster.sh here, and where the usual folders are.
export RINGCASK_CHECKOUT=$top

fail() {
    echo "cluster.sh: $1" >&2
    exit 1
}

# Prints the folder that cargo builds in.
target() {
    local found
    found=$(cargo metadata --manifest-path "$top/Cargo.toml" --format-version 1 --no-deps 2>/dev/null |
        sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p') || true
    echo "${found:-$top/target}"
}

# Copies cargo's lines. A large crate compiles for minutes, so after each half minute without a line it prints the time.
show_progress() {
    local line code
    while true; do
        code=0
        IFS= read -r -t 30 line || code=$?
        if [ "$code" -eq 0 ]; then
            printf '%s\n' "$line"
        elif [ "$code" -gt 128 ]; then
            printf 'still building, after %d s\n%s' "$SECONDS" "$line"
        else
            printf %s "$line"
            return
        fi
    done
}

# Builds the programs that `up` starts (ecs, kvserver) or suggests (kvclient, kvbench), and prints their folder.
build() {
    command -v cargo >/dev/null || fail "cargo is not installed; see https://rustup.rs"
    echo "building (release; the first time takes 5 to 10 minutes on two cores) ..." >&2
    local command=(cargo build --release --bin={ecs,kvserver,kvclient,kvbench} --manifest-path "$top/Cargo.toml")
    if [ -t 2 ]; then
        # On a terminal cargo draws a bar.
        "${command[@]}"
    else
        "${command[@]}" 2>&1 | show_progress
    fi >&2 || fail "the build failed"
    echo "$(target)/release"
}

# Sets client to the first kvclient that is there and knows `local`: earlier ones do not.
find_client() {
    local built
    built=$(target)
    for client in "${RINGCASK_BINARIES:-$built/release}/kvclient" "$built"/{release,debug}/kvclient; do
        if [ -x "$client" ] && "$client" local help >/dev/null 2>&1; then return; fi
    done
    return 1
}

if [ "${1-}" = build ]; then
    build
    exit
fi
if ! find_client; then
    built=$(build)
    client=$built/kvclient
    export RINGCASK_BINARIES=${RINGCASK_BINARIES:-$built}
fi
exec "$client" local "$@"
