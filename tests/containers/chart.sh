#!/usr/bin/env bash
# Checks what the Helm chart renders, without a cluster. The first call installs Helm and rclone from conda-forge.
# If the hooks have changed as they should, `patch tests/containers/apps-hook.txt` takes the difference that it prints.
set -euo pipefail
here=$(dirname "${BASH_SOURCE[0]}")
# shellcheck source=scripts/steps.bash
source "$here/../../scripts/steps.bash"

tools=${XDG_CACHE_HOME:-$HOME/.cache}/ringcask-chart
export HELM=$tools/bin/helm
export PATH=$tools/bin:$PATH
if [ ! -x "$tools/bin/rclone" ]; then
    download micromamba create --quiet --yes --prefix "$tools" --channel conda-forge kubernetes-helm python pyyaml rclone
fi
"$HELM" lint --quiet --strict "$here/../../scripts/package/helm"
"$tools/bin/python" -B "$here/chart.py"
"$tools/bin/python" -B "$here/hooks.py" | diff --unified "$here/apps-hook.txt" -
