#!/usr/bin/env bash
# Runs mem0's store for Valkey, Haystack on GLIDE, and redis-om for Node, unchanged, against a server that is already running.
#
#   run.sh URL    tries each of their uses, in an empty database
#
# The libraries are installed once, into $CLIENTS_DIR (default: target/clients). They are large, so only their test installs them.
# Exit code: 0 if all worked, 3 if PyPI cannot be reached, and otherwise 1.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
clients=${CLIENTS_DIR:-$here/../../../../target/clients}
libraries=$clients/more-agents
# shellcheck source=scripts/steps.bash
source "$here/../../../../scripts/steps.bash"

pinned() {
    cat "$here/requirements.txt" "$here/package-lock.json"
}

install() {
    rm -rf "$libraries"
    python3 -m venv "$libraries" &&
        download "$libraries/bin/pip" install --quiet --disable-pip-version-check --no-compile --no-deps -r "$here/requirements.txt" &&
        cp "$here/package.json" "$here/package-lock.json" "$libraries/" &&
        (cd "$libraries" && download npm ci --ignore-scripts --no-audit --no-fund --loglevel=error) &&
        pinned >"$libraries/installed"
}

mkdir -p "$clients"
# The lock is for tests that start at the same time.
exec 9>"$clients/more-agents.lock"
flock 9
if ! cmp -s <(pinned) "$libraries/installed" && ! install >&2; then
    timeout 10 bash -c "</dev/tcp/pypi.org/443" 2>/dev/null || exit 3
    exit 1
fi
exec 9>&-

export MEM0_TELEMETRY=False MEM0_DIR=$libraries/mem0 HAYSTACK_TELEMETRY_ENABLED=False DO_NOT_TRACK=1 NODE_PATH=$libraries/node_modules
timeout --kill-after=2 300 "$libraries/bin/python" "$here/stores.py" "$1" </dev/null
timeout --kill-after=2 300 node "$here/redis_om.js" "$1" </dev/null
