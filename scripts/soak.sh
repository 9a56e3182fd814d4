#!/usr/bin/env bash
# Runs a cluster of three with TLS and users under every request of both protocols, and prints what it used.
# Fails on an unexpected reply or a removed member, and if memory, descriptors, threads, disk or the time for a request keep growing.
#
#   scripts/soak.sh --minutes N [--load PERCENT] [--binaries FOLDER | --debug]
#
#   --minutes N        how long clients work; from 24 on, slow growth is found too
#   --load PERCENT     the pace of the clients, at least 50 [default: 100]
#   --binaries FOLDER  takes kvserver, ecs and kvclient from there [default: builds them for release]
#   --debug            takes the debug builds that the tests use
#
# Servers run with MALLOC_ARENA_MAX=2 and MALLOC_MMAP_THRESHOLD_=131072, as the package's service does, unless those are set.
set -euo pipefail

top=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

wrong() {
    echo "soak.sh: $1; see --help" >&2
    exit 2
}

minutes='' load=100 binaries='' debug=''
while [ $# -gt 0 ]; do
    case $1 in
    -h | --help)
        sed -n '2,12s/^# \?//p' "${BASH_SOURCE[0]}"
        exit
        ;;
    --debug) debug=yes ;;
    --minutes | --load)
        [[ ${2-} =~ ^[1-9][0-9]*$ ]] || wrong "$1 needs a number above 0"
        printf -v "${1#--}" %s "$2"
        shift
        ;;
    --binaries)
        [ -x "${2-}/kvserver" ] || wrong "--binaries needs a folder with kvserver"
        binaries=$(cd "$2" && pwd)
        shift
        ;;
    *) wrong "unknown argument $1" ;;
    esac
    shift
done
[ -n "$minutes" ] || wrong "--minutes is missing"
[ -z "$debug" ] || [ -z "$binaries" ] || wrong "give --binaries or --debug, not both"
[ -n "$debug$binaries" ] || binaries=$("$top/scripts/cluster.sh" build)

cd "$top"
# Each of glibc's arenas keeps some megabytes once it has had a large value. By default there are eight for each processor, and
# they fill so slowly that it looks like a leak.
export MALLOC_ARENA_MAX=${MALLOC_ARENA_MAX:-2} MALLOC_MMAP_THRESHOLD_=${MALLOC_MMAP_THRESHOLD_:-131072}
exec cargo test --workspace --quiet --test soak -- --minutes "$minutes" --load "$load" ${binaries:+--binaries "$binaries"}
