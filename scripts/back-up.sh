#!/usr/bin/env bash
# Sends backups and histories to object storage. It only passes its arguments on to kvclient: see docs/reference/remotes.md.
#
#   back-up.sh REMOTE PUBLIC_KEY [COUNT]
#       Makes a backup. COUNT backups stay, by default 14: the new one, and the newest others. So does one that is over twice as
#       large as the new one. kvclient takes its servers and its login from the environment.
#   back-up.sh --history [--once] FOLDER REMOTE PUBLIC_KEY [DAYS]
#       Sends the new files of a recorder's FOLDER until it is stopped, or once. The moments of DAYS days stay, by default 7.
#   back-up.sh --fetch REMOTE KEY_FILE FOLDER
#       Gets the files of that history which FOLDER lacks.
#
# REMOTE is a folder as rclone names it, such as s3:bucket/ringcask. PUBLIC_KEY and KEY_FILE come from age-keygen.
set -euo pipefail

case ${1-} in
--history)
    shift
    once=()
    if [ "${1-}" = --once ]; then
        once=(--once)
        shift
    fi
    keep=${4:-7}d
    [ "$keep" != 0d ] || keep=1s
    exec kvclient ship "${1:?name the folder of the recorder}" "${once[@]}" --keep="$keep" \
        --remote="${2:?name the remote folder, such as s3:bucket/history}" --recipient="${3:?name the public key}"
    ;;
--fetch)
    exec kvclient fetch "${2:?name the remote folder, such as s3:bucket/history}" --identity="${3:?name the file with the key}" \
        "${4:?name the folder for the history}"
    ;;
-*)
    sed -n '2,/^set /s/^# \?//p' "$0" >&2
    exit 2
    ;;
*)
    exec kvclient backup --remote="${1:?name the folder, such as s3:bucket/ringcask}" --recipient="${2:?name the public key}" \
        --keep-count="${3:-14}"
    ;;
esac
