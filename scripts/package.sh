#!/usr/bin/env bash
# Makes packages of Ringcask: a .deb for Debian and Ubuntu, and a tarball of static programs for any Linux.
# `scripts/package.sh --help` lists the options.
#
# What they contain besides the programs is in scripts/package. Man pages and completions are made by the programs.
set -euo pipefail

top=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
sources=$top/scripts/package
programs=(ecs kvserver kvclient kvbench)
machine=$(uname -m)
musl=$machine-unknown-linux-musl
out=$top/target/packages
revision=1
kinds=()

usage() {
    cat <<TXT
Usage: scripts/package.sh [OPTIONS] [deb] [tar] [image]

Builds (with the profile dist) and writes, for this machine's architecture ($machine):

  deb    ringcask_VERSION-REVISION_ARCHITECTURE.deb, for Debian and Ubuntu
  tar    ringcask-VERSION-$machine-linux.tar.gz, with static programs; also for containers
  image  the container image ringcask:VERSION, in Podman or else in Docker

Without a word it makes the first two. docs/guide/install.md says how to install them.

Options:
  --out FOLDER     where to write them [default: target/packages]
  --revision N     the number after the version of the .deb, for another package of the same version [default: $revision]
  --help           show this

RINGCASK_BINARIES names a folder with ${programs[*]} to use instead of building them.
TXT
}

fail() {
    echo "package.sh: $1" >&2
    exit "${2:-1}"
}

parse() {
    while [ $# -gt 0 ]; do
        case $1 in
        deb | tar | image) kinds+=("$1") ;;
        --out | --revision)
            [ -n "${2-}" ] || fail "$1 needs a value" 2
            printf -v "${1#--}" '%s' "$2"
            shift
            ;;
        -h | --help)
            usage
            exit
            ;;
        *) fail "unknown argument $1; see --help" 2 ;;
        esac
        shift
    done
    [[ $revision =~ ^[0-9]+$ ]] || fail "--revision must be a number" 2
    [ ${#kinds[@]} -gt 0 ] || kinds=(deb tar)
}

# build [TARGET]: builds the programs and sets binaries to their folder.
build() {
    binaries=${RINGCASK_BINARIES-}
    [ -z "$binaries" ] || return 0
    command -v cargo >/dev/null || fail "cargo is not installed; see https://rustup.rs"
    echo "building (dist${1:+, $1}) ..." >&2
    cargo build --profile dist --locked --bins --quiet --manifest-path "$top/Cargo.toml" ${1:+--target "$1"} || fail "the build failed"
    binaries=$(cargo metadata --manifest-path "$top/Cargo.toml" --format-version 1 --no-deps |
        sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p')/${1:+$1/}dist
}

check_musl() {
    [ -z "${RINGCASK_BINARIES-}" ] || return 0
    command -v musl-gcc >/dev/null || fail "static programs need musl-gcc (Debian: apt-get install musl-tools)"
    [ -d "$(rustc --print target-libdir --target "$musl")" ] || fail "static programs need: rustup target add $musl"
}

# Sets version to that of the programs, and has them write man pages and completions to $dir/made.
ask_programs() {
    local program
    for program in "${programs[@]}"; do
        [ -x "$binaries/$program" ] || fail "there is no program $binaries/$program"
        "$binaries/$program" --generate "$dir/made" || fail "$program cannot write its man page"
    done
    read -r _ version _ < <("$binaries/kvserver" --version)
}

# Puts the programs into FOLDER, with the names of their functions, which reports of errors show, and no more.
install_programs() {
    local program
    mkdir -p "$1"
    for program in "${programs[@]}"; do
        strip --strip-debug -o "$1/$program" "$binaries/$program"
        chmod 755 "$1/$program"
    done
}

# Puts the documents into FOLDER, which links between them expect as they are in the sources.
install_documents() {
    mkdir -p "$1/docs"
    cp "$top"/{README.md,CHANGELOG.md,CONTRIBUTING.md,LICENSE} "$1"
    cp -r "$top"/docs/* "$1/docs"
    # The sources are not in a package, so links to them become plain text.
    sed -Ei 's,\[([^]]*)\]\(\.\./\.\./(bin|crates|scripts|tests)/[^)]*\),\1,g' "$1"/docs/*/*.md
}

install_man_pages() {
    mkdir -p "$1"
    cp "$dir"/made/*.1 "$1"
    gzip -9n "$1"/*.1
}

make_deb() {
    local root=$dir/deb program architecture
    command -v dpkg-deb >/dev/null || fail "a .deb needs dpkg-deb (Debian: apt-get install dpkg)"
    build
    ask_programs
    install_programs "$root/usr/bin"
    install_documents "$root/usr/share/doc/ringcask"
    install_man_pages "$root/usr/share/man/man1"
    for program in "${programs[@]}"; do
        install -Dm644 "$dir/made/$program.bash" "$root/usr/share/bash-completion/completions/$program"
        install -Dm644 "$dir/made/_$program" "$root/usr/share/zsh/vendor-completions/_$program"
        install -Dm644 "$dir/made/$program.fish" "$root/usr/share/fish/vendor_completions.d/$program.fish"
    done
    install -Dm644 "$sources/common.conf" "$root/usr/lib/systemd/system/ringcask-.service.d/common.conf"
    install -m644 "$sources"/*.service "$root/usr/lib/systemd/system"
    install -Dm644 "$sources/server.conf" "$root/etc/ringcask/server-main.conf"
    install -m644 "$sources"/{ecs,recorder}.conf "$root/etc/ringcask"
    write_licences "$root/usr/share/doc/ringcask/copyright"

    install -d "$root/var/lib/ringcask" "$root/DEBIAN"
    install -m755 "$sources"/debian/{postinst,prerm,postrm} "$root/DEBIAN"
    (cd "$root" && find etc -type f -printf '/%p\n' | sort >DEBIAN/conffiles)
    (cd "$root" && find usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums)
    architecture=$(dpkg --print-architecture)
    sed -e "s/@VERSION@/$version-$revision/" -e "s/@ARCHITECTURE@/$architecture/" -e "s/@DEPENDS@/$(libraries)/" \
        -e "s/@SIZE@/$(du -sk --exclude=DEBIAN "$root" | cut -f 1)/" "$sources/debian/control" >"$root/DEBIAN/control"
    chmod -R u=rwX,go=rX "$root"
    dpkg-deb --root-owner-group --build "$root" "$out/ringcask_$version-${revision}_$architecture.deb" >/dev/null
    echo "$out/ringcask_$version-${revision}_$architecture.deb"
}

# Prints what the programs need of the system's libraries, as Debian names it: `, libc6 (>= 2.34), libgcc-s1`.
libraries() {
    local symbols
    symbols=$(for program in "${programs[@]}"; do objdump -T "$binaries/$program" 2>/dev/null; done | grep -o 'GLIBC_[0-9.]*') || return 0
    echo ", libc6 (>= $(sort -uV <<<"${symbols//GLIBC_/}" | tail -n 1)), libgcc-s1"
}

# Writes FILE: the licence, and those of the libraries in the programs, with their texts.
write_licences() {
    local name version licence text
    echo "Ringcask is under the Apache License 2.0, which Debian has in /usr/share/common-licenses/Apache-2.0." >"$1"
    echo "Its programs contain the libraries below, whose sources are at https://crates.io." >>"$1"
    cargo tree --manifest-path "$top/Cargo.toml" --workspace --exclude integration --exclude sim --edges normal,build --prefix none \
        --format '{p}: {l}' --locked >"$dir/libraries" || fail "cargo does not list the libraries"
    grep -vF "($top/" "$dir/libraries" | sed -e 's/ (\*)$//' -e 's/ (proc-macro)//' | sort -u | while read -r name version licence; do
        printf '\n%s %s %s\n\n' "$name" "$version" "$licence"
        # Where there is a choice, the shorter one.
        version=${version%:}
        for text in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"$name-${version#v}"/{*MIT*,LICENSE,LICENSE.*,COPYING,COPYRIGHT}; do
            if [ -f "$text" ]; then
                cat "$text"
                break
            fi
        done
    done >>"$1"
}

make_tar() {
    local name root
    check_musl
    build "$musl"
    ask_programs
    name=ringcask-$version-$machine-linux
    root=$dir/$name
    install_programs "$root/bin"
    install_documents "$root"
    install_man_pages "$root/man/man1"
    mkdir -p "$root/completions" "$root"/volume/{data,tmp}
    cp "$dir"/made/{*.bash,_*,*.fish} "$root/completions"
    cp "$sources"/container/{Dockerfile,compose.yaml} "$root"
    write_licences "$root/LICENSES"
    chmod -R u=rwX,go=rX "$root"
    tar -C "$dir" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -czf "$out/$name.tar.gz" "$name"
    echo "$out/$name.tar.gz"
}

# The programs need not be static here: the image gets the libraries that they use.
make_image() {
    local root=$dir/image engine
    engine=$(command -v podman || command -v docker) || fail "an image needs podman or docker"
    build
    ask_programs
    install_programs "$root/bin"
    "$sources/container/add-libraries.sh" "$root"
    "$engine" build --quiet --tag "ringcask:$version" --tag ringcask --file "$sources/container/Dockerfile" "$root" >/dev/null
    echo "ringcask:$version"
}

parse "$@"
# The same sources make the same packages.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$top" log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH
mkdir -p "$out"
out=$(cd "$out" && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
for kind in "${kinds[@]}"; do
    rm -rf "$dir/made"
    "make_$kind"
done
