#!/usr/bin/env bash
# Starts compose.yaml in a checkout, where it builds the image from the sources.
#
#   tests/containers/from_source.sh
#
# It needs what compose.sh needs. No registry is asked: the first stage's base image is made here, of this machine's own compilers.
# With RINGCASK_BINARIES, that image's `cargo` only copies those programs.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=tests/containers/common.bash
source "$here/common.bash"

# Copies the files of the checkout, and makes an empty base image. Each container gets this machine's programs by a mount.
prepare() {
    local folder mounts="" path
    mkdir -p "$work/checkout" "$work/base/tmp" "$work/tools"
    git -C "$top" ls-files -z --cached --others --exclude-standard | tar -C "$top" --null --files-from - -c | tar -C "$work/checkout" -x
    path=$work/tools:$(rustc --print sysroot)/bin:/usr/bin
    if [ -n "${RINGCASK_BINARIES-}" ]; then
        mkdir "$work/tools/programs"
        cp "$RINGCASK_BINARIES"/{ecs,kvserver,kvclient,kvbench} "$work/tools/programs"
        printf '#!/bin/sh\nset -e\ntest -f Cargo.lock\nmkdir target\ncp -r %s target/release\n' "$work/tools/programs" >"$work/tools/cargo"
        chmod 755 "$work/tools/cargo"
    else
        (cd "$work/checkout" && mkdir .cargo && cargo vendor --locked --respect-source-config 2>/dev/null >"$work/vendor.toml")
        mv "$work/vendor.toml" "$work/checkout/.cargo/config.toml"
    fi
    for folder in bin lib lib64; do
        ln -s "usr/$folder" "$work/base/$folder"
    done
    tar -C "$work/base" -c . | podman import --quiet --change "ENV PATH=$path" - localhost/compilers:1 >/dev/null
    for folder in /usr /etc/alternatives /etc/ld.so.cache "$(rustc --print sysroot)" "$work/tools"; do
        mounts+="\"$folder:$folder:ro\","
    done
    sed "s|^containers = {|&volumes = [$mounts], |" "$CONTAINERS_CONF" >"$work/building.conf"
    echo "networks: {default: {internal: true}}" >"$work/test.yaml"
    podman rmi --force ringcask >/dev/null
}

if [ -z "${work-}" ]; then
    isolated prepare
    exit
fi

compose() {
    podman-compose --project-name ringcask --file compose.yaml --file compose.override.yaml --file "$work/test.yaml" "$@" >>"$work/compose.log" 2>&1 ||
        fail "podman-compose $*: $(tail "$work/compose.log")"
}

kvclient() {
    podman exec ringcask_server1_1 kvclient "$@"
}

mount -t tmpfs tmpfs /run
ip link set lo up
cd "$work/checkout/scripts/package/container"
export RUST_IMAGE=localhost/compilers:1
CONTAINERS_CONF=$work/building.conf compose --podman-build-args=--network=none build
podman image exists ringcask || fail "no image was built: $(tail "$work/compose.log")"
say "built"

RINGCASK_ECS_PIN=3 compose up --detach --no-build
podman container exists ringcask_server1_1 || fail "no server was made: $(tail "$work/compose.log")"
await "the cluster is healthy" kvclient cluster health --settled
kvclient put greeting hello >/dev/null
[ "$(kvclient get greeting)" = hello ] || fail "a key is lost"
await "database 3 is pinned" kvclient cluster status --json
grep -q '"pinned":\[{"database":3' "$work/last" || fail "database 3 is not pinned"
say "started"
podman rm --all --force --time 0 >/dev/null 2>&1
