#!/usr/bin/env bash
# Runs docs/guide/install.md, "From source" and "The client library", with a repository of these sources. To be quick it does not optimize, and uses
# the libraries that are built already. It replaces the programs in the target folder, so no other test may use that meanwhile.
set -euo pipefail
top=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
CARGO_INSTALL_ROOT=$(mktemp -d)
export CARGO_INSTALL_ROOT CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$top/target}
trap 'rm -rf "$CARGO_INSTALL_ROOT"' EXIT
cd "$CARGO_INSTALL_ROOT"

git init --quiet .
git --work-tree "$top" add --all
git -c user.name=test -c user.email=test@localhost commit --quiet --message sources

quick=(--quiet)
for crate in "$top"/crates/*; do
    quick+=("--config=profile.dev.package.${crate##*/}.opt-level=0")
done
commands=$(sed -n '/^## From source/,$s/^\$ //p' "$top/docs/guide/install.md")
PATH=$PWD/bin:$PATH bash -exc "${commands/ADDRESS/file://$PWD --debug ${quick[*]}}"
ls bin/{ecs,kvserver,kvclient,kvbench} FOLDER/kvclient.1

# The examples of this version and of the released ones, as a package that depends on the library.
mkdir -p user/src/bin
printf '[package]\nname = "user"\nedition = "2024"\n' >user/Cargo.toml
grep -A1 '^\[dependencies\]' "$top/docs/guide/install.md" | sed "s|ADDRESS|file://$PWD|" >>user/Cargo.toml
sed -n '/^\[profile.dev\]/,$p' "$top/Cargo.toml" >>user/Cargo.toml
cp "$top/Cargo.lock" user
cp "$top"/{crates/client,docs}/examples/*.rs user/src/bin
# e85dd80 has no examples.
for commit in 23c9d8a bac2199; do
    examples=$(git -C "$top" ls-tree --name-only "$commit" crates/client/examples/)
    for example in $examples; do
        git -C "$top" show "$commit:$example" >"user/src/bin/of_${commit}_${example##*/}"
    done
done
cargo build "${quick[@]}" --manifest-path user/Cargo.toml
