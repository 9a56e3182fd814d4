#!/bin/sh
# Runs in the folder of a complete backup, and moves it to REMOTE if that is set. KEEP_COUNT backups stay there, or all if that is 0:
# the new one, and the newest others. So does one that is over twice as large as the new one.
set -eu

place=${REMOTE:-.}
name=$POD_NAME.backup
new_len=$(wc -c <"$name")
if [ -n "$REMOTE" ]; then
    # An upload that breaks off must not look like a backup.
    rclone moveto "$name" "$REMOTE/$name.part"
    rclone moveto "$REMOTE/$name.part" "$REMOTE/$name"
fi
[ "$KEEP_COUNT" -gt 0 ] || exit 0

# The new backup is better than those of failed jobs that were not of one moment.
rm -f -- "$JOB_NAME"-[0-9]*.backup.inconsistent

# Backups go by their number and not by their age, so weeks of failures delete none. Only scheduled ones count.
backups=$(rclone lsf --files-only --format ps --separator ' ' --include "/$JOB_NAME-[0-9]*.backup" "$place")
[ -n "$backups" ] || exit 0
backups=$(echo "$backups" | sort -r)
places_left=$KEEP_COUNT
case $name in
"$JOB_NAME"-[0-9]*)
    places_left=$((places_left - 1))
    newest=${backups%% *}
    [ "$newest" = "$name" ] || echo "warning: $newest is later than this job's schedule, and counts as the newest backup" >&2
    ;;
esac
larger=
echo "$backups" | while read -r old len; do
    if [ "$old" = "$name" ]; then
        continue
    elif [ "$places_left" -gt 0 ]; then
        places_left=$((places_left - 1))
    elif [ -z "$larger" ] && [ "$len" -gt $((2 * new_len)) ]; then
        # The store may have been emptied by mistake.
        larger=$old
        echo "warning: $old stays too, because it is over twice as large as the new backup: $len and $new_len bytes" >&2
    else
        rclone deletefile "$place/$old" </dev/null
    fi
done
