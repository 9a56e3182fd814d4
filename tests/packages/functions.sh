# What the scripts of tests/operations/packages.rs begin with.
# shellcheck shell=bash
set -euo pipefail
cd /tmp

fail() {
    echo "FAILED: $*"
    tail -n 20 /var/log/ringcask-*.log 2>/dev/null || true
    exit 1
}

# run COMMAND [OUTPUT]: runs a command of the documents as it stands there. It must succeed, and print OUTPUT among other things.
run() {
    echo "\$ $1"
    eval "$1" </dev/null >/run/said 2>&1 || { cat /run/said; fail "$1"; }
    cat /run/said
    [[ $(</run/said) == *"${2-}"* ]] || fail "$1 does not say: $2"
}

# same WHAT FOUND EXPECTED
same() {
    echo "$1: $2"
    [ "$2" = "$3" ] || fail "$1 is $2, not $3"
}
