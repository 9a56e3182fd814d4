#!/bin/sh
# Runs in the folder of a complete backup. Moves it to REMOTE if that is set, and keeps the newest KEEP_COUNT there, or all if that is 0.
set -eu

place=${REMOTE:-.}
if [ -n "$REMOTE" ]; then
    # An upload that breaks off must not look like a backup.
    rclone moveto "$POD_NAME.backup" "$REMOTE/$POD_NAME.backup.part"
    rclone moveto "$REMOTE/$POD_NAME.backup.part" "$REMOTE/$POD_NAME.backup"
fi
[ "$KEEP_COUNT" -gt 0 ] || exit 0

# Backups go by their number and not by their age, so weeks of failures delete none. Only scheduled ones count.
rclone lsf --files-only --include "/$JOB_NAME-[0-9]*.backup" "$place" | sort -r | tail -n "+$((KEEP_COUNT + 1))" |
    while read -r old; do
        rclone deletefile "$place/$old" </dev/null
    done
