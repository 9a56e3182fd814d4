#!/usr/bin/env bash
# Backs up to object storage: back-up.sh REMOTE PUBLIC_KEY [COUNT]
#
# REMOTE is a folder as rclone names it, such as s3:bucket/ringcask. PUBLIC_KEY comes from age-keygen.
# COUNT backups stay, by default 14: the new one, and the newest others. So does one that is over twice as large as the new one.
# kvclient takes its servers and its login from the environment.
set -euo pipefail

remote=${1:?name the folder, such as s3:bucket/ringcask}
public_key=${2:?name the public key}
kept_count=${3:-14}
if [[ ! $kept_count =~ ^[1-9][0-9]*$ ]]; then
    echo "back-up.sh: at least one backup must stay" >&2
    exit 2
fi
name=$(date -u +%Y%m%dT%H%M%SZ).backup.zst.age

warn() {
    echo "back-up.sh: warning: $*" >&2
}

# Prints the name and the bytes of each backup, the newest first.
list_backups() {
    rclone lsf --files-only --format ps --separator ' ' --include '/????????T??????Z.backup.zst.age' "$remote" | sort -r
}

# S3 takes 10,000 chunks, and rclone cannot know how long a pipe is. Its own 5 MiB end at 48 GiB.
# These chunks hold 625 GiB, or four times the largest backup so far. Before the first, the folder may be missing.
largest_len=$(list_backups 2>/dev/null | cut -d ' ' -f 2 | sort -n | tail -n 1) || true
chunk_mib=$((${largest_len:-0} * 4 / 10000 / 1048576 + 1))
export RCLONE_S3_CHUNK_SIZE=${RCLONE_S3_CHUNK_SIZE:-$((chunk_mib > 64 ? chunk_mib : 64))M}

# rclone stores whatever it gets, also half a backup. So a file gets its name only when all programs have succeeded.
tries_left=3
until kvclient backup --to - --no-confirm | zstd --quiet | age --recipient "$public_key" | rclone rcat "$remote/$name.part"; do
    rclone deletefile "$remote/$name.part" || true
    if ((--tries_left == 0)); then
        echo "back-up.sh: there is no new backup, and the old ones stay" >&2
        exit 1
    fi
    sleep "${RETRY_SECONDS:-30}"
done
rclone moveto "$remote/$name.part" "$remote/$name"

backups=$(list_backups)
new_len=$(awk -v name="$name" '$1 == name { print $2 }' <<<"$backups")
if [ -z "$new_len" ]; then
    echo "back-up.sh: $remote does not list $name, so the old backups stay" >&2
    exit 1
fi
kvclient backup --confirm || warn "$name is stored, but the servers do not know that"

# Backups go by their number and not by their age, so weeks of failures delete none.
newest=${backups%% *}
[ "$newest" = "$name" ] || warn "$newest is later than this machine's clock, and counts as the newest backup"
places_left=$((kept_count - 1))
larger=
while read -r old len; do
    if [ "$old" = "$name" ]; then
        continue
    elif ((places_left > 0)); then
        places_left=$((places_left - 1))
    elif [ -z "$larger" ] && ((len > 2 * new_len)); then
        # The store may have been emptied by mistake.
        larger=$old
        warn "$old stays too, because it is over twice as large as the new backup: $len and $new_len bytes"
    else
        rclone deletefile "$remote/$old" </dev/null
    fi
done <<<"$backups"
