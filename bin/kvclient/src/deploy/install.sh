#!/bin/sh
# Moves the files beside this script into /etc/ringcask. Run it as root, in a copy of a machine's folder.
# It stops if a file has been changed there since its last run, because that change would be lost.
set -eu
cd "$(dirname "$0")"
sums=installed.sha256
if [ -e "/etc/ringcask/$sums" ] && ! (cd /etc/ringcask && sha256sum --check --quiet "$sums"); then
    echo "Nothing was installed: these files were changed on this machine. Make the change in the folder of" >&2
    echo "kvclient deploy, and renew. Then delete /etc/ringcask/$sums, and copy again." >&2
    exit 1
fi
if [ -e "/etc/ringcask/$sums" ] && ! { cmp -s secret /etc/ringcask/secret && cmp -s server.key /etc/ringcask/server.key; }; then
    echo "Nothing was installed: this folder is for another machine, or for another cluster." >&2
    exit 1
fi
# A service reads its flags only at its start. The steps restart the recorder, which no client notices.
for pair in ecs:ringcask-ecs server-main:ringcask-server@main; do
    flags=${pair%:*}.conf
    if [ -e "/etc/ringcask/$sums" ] && [ -e "$flags" ] && ! cmp -s "$flags" "/etc/ringcask/$flags"; then
        echo "$flags has changed. When the cluster is healthy, run here: sudo systemctl restart ${pair#*:}"
    fi
done
rm install.sh
set -- *
sha256sum -- "$@" >"$sums"
# Root writes them, and the services read them.
install -m 640 -g ringcask -- "$@" "$sums" /etc/ringcask
rm -- "$@" "$sums"
