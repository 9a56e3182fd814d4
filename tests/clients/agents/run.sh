#!/usr/bin/env bash
# Runs LangGraph, LangChain, RedisVL and redis-om, unchanged, against a server that is already running.
#
#   run.sh URL uses       tries each of their uses, in an empty database
#   run.sh URL say WORD   adds a word to an agent's conversation, and prints all its words
#   run.sh --python       prints the path of a Python that has these libraries, and NumPy
#
# The libraries are installed once, into $CLIENTS_DIR (default: target/clients). They are large, so ../run.sh leaves them out.
# Exit code: 0 if all worked, 3 if PyPI cannot be reached, and otherwise 1.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
clients=${CLIENTS_DIR:-$here/../../../target/clients}
python=$clients/agents
# shellcheck source=scripts/steps.bash
source "$here/../../../scripts/steps.bash"

mkdir -p "$clients"
# The lock is for tests that start at the same time.
exec 9>"$clients/agents.lock"
flock 9
if ! cmp -s "$here/requirements.txt" "$python/installed"; then
    rm -rf "$python"
    python3 -m venv "$python"
    if ! download "$python/bin/pip" install --quiet --disable-pip-version-check --no-compile --no-deps -r "$here/requirements.txt" >&2; then
        timeout 10 bash -c "</dev/tcp/pypi.org/443" 2>/dev/null || exit 3
        exit 1
    fi
    cp "$here/requirements.txt" "$python/installed"
fi
exec 9>&-

[ "$1" != --python ] || exec echo "$python/bin/python"
export LANGSMITH_TRACING=false LANGCHAIN_TRACING_V2=false DO_NOT_TRACK=1 REDIS_OM_URL=$1
exec timeout --kill-after=2 300 "$python/bin/python" "$here/agents.py" "$@" </dev/null
