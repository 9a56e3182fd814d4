#!/usr/bin/env bash
# add-libraries.sh FOLDER: fills FOLDER/volume with what an image needs beside the programs in FOLDER/bin, and adds rclone to them.
set -euo pipefail

mkdir -p "$1"/volume/{data,tmp}
# A remote needs rclone, and rclone needs root certificates.
certificates=/etc/ssl/certs/ca-certificates.crt
[ -f "$certificates" ] || certificates=/etc/pki/tls/certs/ca-bundle.crt
if rclone=$(command -v rclone) && [ -f "$certificates" ]; then
    install "$rclone" "$1/bin/rclone"
    install -Dm644 "$certificates" "$1/volume/etc/ssl/certs/ca-certificates.crt"
else
    echo "this machine lacks rclone or root certificates, so the image cannot reach a remote" >&2
fi
libraries=$(ldd "$1"/bin/* 2>/dev/null | grep -oP '\s\K/\S+' | sort -u || true)
if [ -n "$libraries" ]; then
    # An older glibc resolves names with further libraries, which `ldd` does not show.
    read -r _ version < <(getconf GNU_LIBC_VERSION)
    if ! printf '2.34\n%s\n' "$version" | sort --version-sort --check=quiet; then
        echo "an image with glibc $version would resolve no names. Build it on a system with 2.34 or later, or from the tarball" >&2
        exit 1
    fi
fi
for library in $libraries; do
    install -D "$library" "$1/volume$library"
done
chmod -R u=rwX,go=rX "$1"
