#!/usr/bin/env bash
# Sends backups and histories to object storage, compressed and encrypted.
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

warn() {
    echo "back-up.sh: warning: $*" >&2
}

# S3 takes 10,000 chunks, and rclone cannot know how long a pipe is. Its own 5 MiB end at 48 GiB.
# Prints a size for chunks that hold 625 GiB, or four times these bytes.
chunk_size() {
    local mib=$(($1 * 4 / 10000 / 1048576 + 1))
    echo "${RCLONE_S3_CHUNK_SIZE:-$((mib > 64 ? mib : 64))M}"
}

# A history's file is CHAIN-NUMBER-TIME.moment, CHAIN-NUMBER-TIME.void or CHAIN-NUMBER-FIRST.base. At the remote it has this added.
ending=.zst.age

# Takes the names of a history's files from its input, and prints them in their order. The file $1 has names to leave out.
history_names() {
    { grep -Ex '([0-9]{13}-){2}[0-9]{13}\.(base|moment|void)' || true; } | sort | comm -23 - <(sort "${1:-/dev/null}")
}

list_remote_history() {
    # Exit code 3 says that the folder is not there yet.
    rclone lsf --files-only "$remote" >"$work/remote" 2>"$work/errors" || [ $? = 3 ] || { cat "$work/errors" >&2; return 1; }
    sed -n "s/$ending\$//p" "$work/remote" | history_names
}

# Sends the files that match the pattern $1 and that the remote lacks. It ends at a failure, so the remote gets no gap.
send_files() {
    local name len names part
    names=$(ls "$folder") || return 1
    for name in $(history_names "$work/sent" <<<"$names"); do
        [[ $name =~ $1 ]] || continue
        # rclone stores whatever it gets, so a file gets its name only when all programs have succeeded.
        # Two runs may send one file at the same time.
        part=$remote/$name.$$.part
        if len=$(wc -c <"$folder/$name") &&
            zstd --quiet <"$folder/$name" | age --recipient "$public_key" |
            RCLONE_S3_CHUNK_SIZE=$(chunk_size "$len") rclone rcat "$part" &&
            rclone moveto "$part" "$remote/$name$ending"; then
            echo "$name" >>"$work/sent"
        else
            rclone deletefile "$part" 2>/dev/null || true
            warn "$name is not stored, so the remote lacks newer moments"
            return 1
        fi
    done
}

# Deletes the remote files before a base that is there with all increments up to a moment of DAYS ago, unless the folder still has them.
# That the folder lacks a file is no reason by itself: it may be a new one, after the loss of the site.
delete_obsolete() {
    local names
    names=$(ls "$folder") || return 1
    list_remote_history | awk -F '[-.]' -v since_ms=$((($(date +%s) - days * 86400) * 1000)) '
        { names[NR] = $0 }
        $1 != chain || $2 > next_number { base_line = 0 }
        { chain = $1; next_number = $2 + ($4 != "base") }
        $4 == "base" { base_line = NR; first = $3 + 0 }
        $4 == "moment" && base_line && $2 >= first && $3 <= since_ms { kept_line = base_line }
        END { for (line = 1; line < kept_line; line++) print names[line] }
    ' | history_names <(echo "$names") | sed "s/\$/$ending/" >"$work/obsolete" || return 1
    # A run that was killed has left a part of a file, which is whole by now.
    sort -r "$work/remote" | awk -F . -v ending=$ending '{ listed[$0] } $4 == "part" && ($1 "." $2 ending) in listed' >>"$work/obsolete"
    [ ! -s "$work/obsolete" ] || rclone delete --files-from "$work/obsolete" "$remote"
}

send_history() {
    local is_once=false base_job='' tidy_at=0
    if [ "${1-}" = --once ]; then
        is_once=true
        shift
    fi
    folder=${1:?name the folder of the recorder}
    remote=${2:?name the remote folder, such as s3:bucket/history}
    public_key=${3:?name the public key}
    days=${4:-7}
    if [[ ! $days =~ ^(0|[1-9][0-9]{0,4})$ ]]; then
        echo "back-up.sh: DAYS must be a number, such as 7" >&2
        exit 2
    fi
    # What can never work is refused before the loop.
    ls "$folder" >/dev/null
    zstd --quiet </dev/null | age --recipient "$public_key" >/dev/null
    work=$(mktemp -d)
    trap 'rm -r "$work"; jobs -p | xargs -r kill 2>/dev/null || true' EXIT
    if $is_once; then
        list_remote_history >"$work/sent"
        send_files .
        delete_obsolete
        return
    fi
    until list_remote_history >"$work/sent"; do
        warn "cannot list $remote"
        sleep "${RETRY_SECONDS:-30}"
    done
    while true; do
        # A base may take hours, and must not hold up the increments.
        if ! kill -0 "$base_job" 2>/dev/null; then
            # A long listing costs money, so it is made hourly. It finds the files that the remote has lost.
            if ((SECONDS >= tidy_at)); then
                tidy_at=$((SECONDS + 3600))
                { delete_obsolete && list_remote_history >"$work/listed" && mv "$work/listed" "$work/sent"; } ||
                    warn "cannot delete the old files of $remote"
            fi
            { send_files 'base$' || sleep "${RETRY_SECONDS:-30}"; } &
            base_job=$!
        fi
        send_files '(moment|void)$' || sleep "${RETRY_SECONDS:-30}"
        sleep 2
    done
}

fetch_history() {
    remote=${1:?name the remote folder, such as s3:bucket/history}
    local key_file=${2:?name the file with the key}
    folder=${3:?name the folder for the history}
    umask 077
    # Readers of a history pass over hidden names.
    work=$folder/.fetched
    age-keygen -y "$key_file" >/dev/null
    mkdir -p "$work"
    if ! list_remote_history >"$work/all" || [ ! -s "$work/all" ]; then
        rm -r "$work"
        echo "back-up.sh: found no history in $remote" >&2
        exit 1
    fi
    history_names <(ls "$folder") <"$work/all" >"$work/missing"
    sed "s/\$/$ending/" "$work/missing" | rclone copy --transfers 16 --files-from - "$remote" "$work"
    # shellcheck disable=SC2016
    local open='age --decrypt --identity "$0" "$1/$4$3" | zstd --quiet --decompress >"$1/$4" && mv "$1/$4" "$2/$4" && rm "$1/$4$3" ||
        { echo "back-up.sh: $4$3 is damaged, or has another key" >&2; exit 1; }'
    local status=0
    xargs -r -n 1 -P "$(nproc)" bash -o pipefail -c "$open" "$key_file" "$work" "$folder" "$ending" <"$work/missing" || status=1
    rm -r "$work"
    exit $status
}

case ${1-} in
--history | --fetch)
    # A history's names sort by their bytes.
    export LC_ALL=C
    if [ "$1" = --fetch ]; then fetch_history "${@:2}"; else send_history "${@:2}"; fi
    exit
    ;;
-*)
    sed -n '2,/^set /s/^# \?//p' "$0" >&2
    exit 2
    ;;
esac

remote=${1:?name the folder, such as s3:bucket/ringcask}
public_key=${2:?name the public key}
kept_count=${3:-14}
if [[ ! $kept_count =~ ^[1-9][0-9]*$ ]]; then
    echo "back-up.sh: at least one backup must stay" >&2
    exit 2
fi
name=$(date -u +%Y%m%dT%H%M%SZ).backup.zst.age

# Prints the name and the bytes of each backup, the newest first.
list_backups() {
    rclone lsf --files-only --format ps --separator ' ' --include '/????????T??????Z.backup.zst.age' "$remote" | sort -r
}

# Before the first backup, the folder may be missing.
largest_len=$(list_backups 2>/dev/null | cut -d ' ' -f 2 | sort -n | tail -n 1) || true
RCLONE_S3_CHUNK_SIZE=$(chunk_size "${largest_len:-0}")
export RCLONE_S3_CHUNK_SIZE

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
