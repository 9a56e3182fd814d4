#!/usr/bin/env bash
# Runs a command with Sidekiq 7 in the place of the system's: tests/clients/sidekiq7.sh COMMAND…
# The first call unpacks it from Debian 13's packages, and installs nothing. Exits with 3 if that is not possible.
set -euo pipefail
# shellcheck source=scripts/steps.bash
source "$(dirname "${BASH_SOURCE[0]}")/../../scripts/steps.bash"

folder=${XDG_CACHE_HOME:-$HOME/.cache}/ringcask-sidekiq7
packages=(ruby-sidekiq ruby-redis-client ruby-connection-pool ruby-concurrent ruby-rack)

# Uses the system's mirror and keys, with lists of its own.
unpack() {
    local mirror package
    # shellcheck disable=SC2016 # apt-get replaces it.
    mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' | grep '/debian/$' | sed -n 1p) || return
    rm -rf "$folder/apt"
    mkdir -p "$folder/apt/lists/partial"
    cd "$folder/apt" || return
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" >sources.list
    local apt=(apt-get -qq -o "Dir::Etc::SourceList=$PWD/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$PWD/lists"
        -o "Dir::Cache=$PWD" -o Dir::State::Status=/dev/null -o "APT::Sandbox::User=$(id -un)" -o Acquire::Retries=3)
    download "${apt[@]}" update || return
    download "${apt[@]}" download "${packages[@]}" || return
    for package in *.deb; do
        dpkg-deb --extract "$package" root || return
    done
    mv root "$folder/root"
    rm -rf "$folder/apt"
}

mkdir -p "$folder"
# Several tests may ask at once.
exec 9>"$folder/lock"
flock 9
if [ ! -d "$folder/root" ] && ! (unpack >&2); then
    echo "sidekiq7.sh: Sidekiq 7 cannot be unpacked; it needs Debian's apt-get and packages" >&2
    exit 3
fi
exec 9>&-

GEM_PATH=$folder/root/usr/share/rubygems-integration/all:$(ruby -e 'puts Gem.path.join(":")')
export GEM_PATH PATH=$folder/root/usr/bin:$PATH
exec "$@"
