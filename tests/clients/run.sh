#!/usr/bin/env bash
# Runs programs of this folder, which use real Redis clients, against servers that are already running.
#
#   run.sh PROGRAM… -- HOST:PORT [HOST:PORT …]
#   run.sh --list       prints the programs. Each works on a standalone server and on a cluster, or needs a cluster
#   run.sh --install    installs the clients, and the programs of programs/, and runs nothing
#   run.sh --lint       checks the Python and JavaScript of all these folders with ruff and ESLint, and scripts/bench with ruff and mypy
#
# Prints `ok NAME` or `FAILED NAME` for each program, with its output if it failed. A program named *_cluster gets every
# address, any other one the first. Clients are installed once, into $CLIENTS_DIR (default: target/clients).
# An address may begin with APPLICATION:PASSWORD@. A program is stopped after $CLIENTS_SECONDS (default: 20).
# Exit code: 0 if all worked, 1 if one failed, 2 for wrong usage, 3 if no client can be had because a registry cannot be reached.
set -euo pipefail

seconds_max=${CLIENTS_SECONDS:-20} # for one program

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
clients=${CLIENTS_DIR:-$here/../../target/clients}
# shellcheck source=scripts/steps.bash
source "$here/../../scripts/steps.bash"

wrong_usage() {
    echo "run.sh: $*" >&2
    sed -n '4,7s/^#   /usage: /p' "${BASH_SOURCE[0]}" >&2
    exit 2
}

list() {
    local file
    for file in "$here"/*.{js,py,sh} "$here"/cluster/*.{js,py}; do
        case ${file##*/} in
        run.sh | peers.sh | sidekiq7.sh | eslint.config.js) ;;
        *) echo "${file#"$here"/}" ;;
        esac
    done
}

# Installs, or ends with 3 if the reason against it is none of ours.
install_clients() {
    local host
    mkdir -p "$clients"
    clients=$(cd "$clients" && pwd)
    # In a shell of its own: `set -e` is off in what `||` follows.
    set +e
    (set -e; install_changed)
    local code=$?
    set -e
    [ "$code" -ne 0 ] || return 0
    for host in pypi.org registry.npmjs.org; do
        if ! timeout 10 bash -c "</dev/tcp/$host/443" 2>/dev/null; then
            echo "run.sh: $host cannot be reached" >&2
            exit 3
        fi
    done
    exit 1
}

# Installs again only when the pinned versions changed. The lock is for tests that start at the same time.
install_changed() {
    local file python
    exec 9>"$clients/lock"
    flock 9
    for file in "$here"/requirements*.txt; do
        python=$clients/$(basename "$file" .txt)
        ! cmp -s "$file" "$python/installed" || continue
        rm -rf "$python"
        python3 -m venv "$python"
        # A try that was stopped may have left half a package.
        download "$python/bin/pip" install --quiet --disable-pip-version-check --ignore-installed --no-deps -r "$file"
        cp "$file" "$python/installed"
    done
    if ! cmp -s "$here/package-lock.json" "$clients/node/installed"; then
        rm -rf "$clients/node"
        mkdir "$clients/node"
        cp "$here/package.json" "$here/package-lock.json" "$clients/node/"
        (cd "$clients/node" && download npm ci --ignore-scripts --no-audit --no-fund --loglevel=error)
        cp "$here/package-lock.json" "$clients/node/installed"
    fi >&2
    exec 9>&-
}

lint() {
    cd "$here"
    "$clients/requirements/bin/ruff" check --no-cache --quiet
    "$clients/requirements/bin/ruff" check --no-cache --quiet --config ruff.toml ../../docs/examples ../containers
    (
        cd ../../scripts/bench
        "$clients/requirements/bin/ruff" check --no-cache --quiet . run
        "$clients/requirements/bin/mypy" --strict --no-error-summary --cache-dir "$clients/mypy" . run
    )
    NODE_PATH="$clients/node/node_modules" "$clients/node/node_modules/.bin/eslint" --max-warnings 0
    # ESLint takes no file from outside the current folder.
    cd ../../docs/examples
    NODE_PATH="$clients/node/node_modules" "$clients/node/node_modules/.bin/eslint" --max-warnings 0 --config "$here/eslint.config.js"
}

run() {
    local program=$1 command
    shift
    case $program in
    *.py) command=("$clients/requirements/bin/python" -B) ;;
    *.js) command=(node) ;;
    *.sh) command=(bash) ;;
    esac
    [[ $program == *_cluster.* ]] || set -- "$1"
    NODE_PATH="$clients/node/node_modules" timeout --kill-after=2 "$seconds_max" \
        "${command[@]}" "$here/$program" "$@" </dev/null 2>&1
}

case ${1-} in
--list | --install | --lint)
    [ $# -eq 1 ] || wrong_usage "$1 takes nothing else"
    if [ "$1" = --list ]; then list; else install_clients; fi
    [ "$1" != --lint ] || lint
    exit
    ;;
esac

known=$(list)
programs=()
while [ $# -gt 0 ] && [ "$1" != -- ]; do
    grep -qxF -- "$1" <<<"$known" || wrong_usage "there is no program $1"
    programs+=("$1")
    shift
done
[ "${#programs[@]}" -gt 0 ] || wrong_usage "which programs?"
shift || wrong_usage "-- and an address are missing"
[ $# -gt 0 ] || wrong_usage "an address is missing"
for address; do
    [[ $address =~ ^[^[:space:]]+:[0-9]+$ ]] || wrong_usage "not HOST:PORT: $address"
done

install_clients
failed=0
for program in "${programs[@]}"; do
    code=0
    output=$(run "$program" "$@") || code=$?
    if [ "$code" -eq 0 ]; then
        echo "ok $program"
        continue
    fi
    failed=1
    [ "$code" -ne 124 ] || output+=$'\n'"stopped after $seconds_max seconds"
    printf 'FAILED %s\n%s\n' "$program" "$output"
done
exit "$failed"
