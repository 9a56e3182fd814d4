#!/bin/sh
# Moves the files beside this script into /etc/ringcask. Run it as root, in a copy of a machine's folder.
# It stops if a file has been changed there since its last run, because that change would be lost.
# With --retire, a machine that becomes a standby stops its services, and sets its data aside.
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

# A standby begins on empty folders. With old data, its servers would serve beside the other site.
folders="/var/lib/ringcask/main/data /var/lib/ringcask-ecs /var/lib/ringcask-history"
# shellcheck disable=SC2086 # One word for each folder.
if [ -e standby.conf ] && ! grep -qsxF "$(grep ^HISTORY= standby.conf)" /etc/ringcask/standby.conf &&
    [ -n "$(find $folders -mindepth 1 -print -quit 2>/dev/null)" ]; then
    if [ "${1-}" != --retire ]; then
        echo "Nothing was installed: this machine is to be a standby, and has data. If the other site serves," >&2
        echo "run this again with --retire. That stops the services here, and sets the data aside." >&2
        echo "Then start them by the steps that \`kvclient deploy steps\` prints for this machine." >&2
        exit 1
    fi
    systemctl disable --now ringcask-recorder ringcask-standby ringcask-server@main ringcask-ecs
    mkdir -p /var/lib/ringcask/main
    aside=$(mktemp -d "/var/lib/ringcask/main/retired-$(date +%Y%m%d)-XXXX")
    for folder in $folders; do
        [ -d "$folder" ] || continue
        # The folder itself stays, because it may be a mount point.
        mkdir "$aside/${folder##*/}"
        find "$folder" -mindepth 1 -maxdepth 1 -exec mv -t "$aside/${folder##*/}" {} +
    done
    echo "The old data is in $aside. Delete that folder when you no longer need it."
elif [ -e "/etc/ringcask/$sums" ]; then
    # A service reads its flags only at its start. The steps restart the recorder, which no client notices.
    for pair in ecs:ringcask-ecs server-main:ringcask-server@main standby:ringcask-standby; do
        flags=${pair%:*}.conf
        [ "$flags" != standby.conf ] || [ -e promote.sh ] || continue
        if [ -e "$flags" ] && ! cmp -s "$flags" "/etc/ringcask/$flags"; then
            echo "$flags has changed. When the cluster is healthy, run here: sudo systemctl restart ${pair#*:}"
        fi
    done
fi

# A machine that is no standby any more gives up the history's secret key.
obsolete=$(for name in standby.conf promote.sh backup.key; do
    if [ ! -e "$name" ] && grep -qs " $name\$" "/etc/ringcask/$sums"; then echo "/etc/ringcask/$name"; fi
done)
rm install.sh
set -- *
sha256sum -- "$@" >"$sums"
# Root writes them, and the services read them.
install -m 640 -g ringcask -- "$@" "$sums" /etc/ringcask
# shellcheck disable=SC2086 # One word for each file.
rm -f -- "$@" "$sums" $obsolete
