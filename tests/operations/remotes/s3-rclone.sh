#!/usr/bin/env bash
# Prints the path of an rclone that has `serve s3`. Debian's is too old for that, so the first call may install conda-forge's.
set -euo pipefail
# shellcheck source=scripts/steps.bash
source "$(dirname "${BASH_SOURCE[0]}")/../../../scripts/steps.bash"

if rclone serve s3 --help 2>/dev/null | grep -e --auth-key >/dev/null; then
    command -v rclone
    exit
fi
tools=${XDG_CACHE_HOME:-$HOME/.cache}/ringcask-rclone
mkdir -p "$(dirname "$tools")"
exec 9>"$tools.lock"
flock 9
[ -x "$tools/bin/rclone" ] || download micromamba create --quiet --yes --prefix "$tools" --channel conda-forge rclone >&2
echo "$tools/bin/rclone"
