#!/usr/bin/env bash
# Builds the documentation of all crates with their private and hidden items, in target/internals/doc. Flags go to `cargo doc`.
# Hidden items promise nothing to users, but they are much of the design.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# Rustdoc's flag for hidden items is unstable. Allowing it makes cargo check all crates again, so the build has its own folder.
export RUSTC_BOOTSTRAP=1
export RUSTDOCFLAGS="-Z unstable-options --document-hidden-items -A rustdoc::private_intra_doc_links"
exec cargo doc --workspace --no-deps --document-private-items --target-dir target/internals "$@"
