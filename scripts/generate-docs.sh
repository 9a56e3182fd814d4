#!/usr/bin/env bash
# Writes the manual's lists of flags, Redis commands and metrics from what the programs say,
# and the list of commands that users can be denied.
# The tests of tests/manual/generated.rs fail while these pages are stale.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
RINGCASK_WRITE_DOCS=1 cargo test --workspace --quiet --test integration manual::generated
