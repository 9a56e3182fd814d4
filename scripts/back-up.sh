#!/usr/bin/env bash
# Backs up to object storage: back-up.sh REMOTE PUBLIC_KEY [COUNT]
#
# REMOTE is a folder as rclone names it, such as s3:bucket/ringcask. PUBLIC_KEY comes from age-keygen.
# The newest COUNT backups stay, by default 14. kvclient takes its servers and its login from the environment.
set -euo pipefail

remote=${1:?name the folder, such as s3:bucket/ringcask}
public_key=${2:?name the public key}
kept_count=${3:-14}
if [[ ! $kept_count =~ ^[1-9][0-9]*$ ]]; then
    echo "back-up.sh: at least one backup must stay" >&2
    exit 2
fi
name=$(date -u +%Y%m%dT%H%M%SZ).backup.zst.age

# rclone stores whatever it gets, also half a backup. So a file gets its name only when all programs have succeeded.
tries_left=3
until kvclient backup --to - | zstd --quiet | age --recipient "$public_key" | rclone rcat "$remote/$name.part"; do
    rclone deletefile "$remote/$name.part" || true
    if ((--tries_left == 0)); then
        echo "back-up.sh: there is no new backup, and the old ones stay" >&2
        exit 1
    fi
    sleep "${RETRY_SECONDS:-30}"
done
rclone moveto "$remote/$name.part" "$remote/$name"

# Backups go by their number and not by their age, so weeks of failures delete none.
rclone lsf --files-only --include '/????????T??????Z.backup.zst.age' "$remote" | sort -r | tail -n "+$((kept_count + 1))" |
    while read -r old; do
        rclone deletefile "$remote/$old" </dev/null
    done
