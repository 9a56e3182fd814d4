#!/usr/bin/env bash
# Prints the path of a reference server other than Debian's Redis: tests/clients/peers.sh redis6|redis74|redis8|valkey9|kvrocks
# The first call installs it from conda-forge. Exits with 3 if that is not possible.
set -euo pipefail
# shellcheck source=scripts/steps.bash
source "$(dirname "${BASH_SOURCE[0]}")/../../scripts/steps.bash"

case ${1-} in
redis6) package=redis-server=6.2 ;;
redis74) package=redis-server=7.4 ;;
redis8) package=redis-server=8 ;;
valkey9) package=valkey-server=9 ;;
kvrocks) package=kvrocks=2 ;;
*)
    echo "peers.sh: name redis6, redis74, redis8, valkey9 or kvrocks" >&2
    exit 2
    ;;
esac
folder=${XDG_CACHE_HOME:-$HOME/.cache}/ringcask-peers
program=$folder/$1/bin/${package%=*}
mkdir -p "$folder"
# Several tests may ask at once.
exec 9>"$folder/lock"
flock 9
if [ ! -x "$program" ] && ! download micromamba create --quiet --yes --prefix "$folder/$1" --channel conda-forge "$package" >&2; then
    rm -rf "${folder:?}/$1"
    echo "peers.sh: $package cannot be installed; it needs micromamba and conda-forge" >&2
    exit 3
fi
echo "$program"
