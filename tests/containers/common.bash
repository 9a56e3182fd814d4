# What compose.sh and kubernetes.sh share. They set $here, and define `kvclient`.
# shellcheck disable=SC2154

top=$here/../..

# isolated FUNCTION: builds the image and calls the function. Then it runs the calling script again, with $work set, in a network,
# mount and process namespace of its own. These reach no other network, and all processes, mounts and addresses end with them.
isolated() {
    work=$(mktemp -d)
    trap '[ -n "${RINGCASK_KEEP-}" ] || rm -rf "$work"' EXIT
    chmod 755 "$work"
    export work CONTAINERS_CONF=$work/containers.conf CONTAINERS_STORAGE_CONF=$work/storage.conf
    # Podman needs neither systemd nor a registry.
    cat >"$CONTAINERS_CONF" <<TXT
containers = {default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"], log_driver = "k8s-file"}
engine = {runtime = "runc", cgroup_manager = "cgroupfs", events_logger = "none", tmp_dir = "$work/engine", lock_type = "file"}
network = {network_backend = "netavark", network_config_dir = "$work/networks"}
TXT
    printf '[storage]\ndriver = "vfs"\ngraphroot = "%s"\nrunroot = "%s"\n' "$work/images" "$work/run" >"$CONTAINERS_STORAGE_CONF"
    "$top/scripts/package.sh" --out "$work" image >/dev/null
    "$1"
    unshare --net --mount --pid --fork --mount-proc --kill-child "$0"
}

# Without systemd, Podman complains about every health check.
podman() {
    command podman --log-level fatal "$@"
}

say() {
    echo "$SECONDS s: $*"
}

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

# await WHAT COMMAND…: waits until the command succeeds.
await() {
    local what=$1 until=$((SECONDS + 240))
    shift
    until "$@" >"$work/last" 2>&1; do
        if [ "$SECONDS" -gt "$until" ]; then
            cat "$work/last" >&2
            fail "$what"
        fi
        sleep 0.5
    done
}

# The variables that sidekiq_jobs.rb reads name these files.
job_log=${work-}/jobs/log
stop_file=${work-}/jobs/stop
sent_file=${work-}/jobs/sent

has_more_jobs_than() {
    [ "$(wc -l <"$job_log")" -gt "$1" ]
}

await_new_jobs() {
    await "new jobs run" has_more_jobs_than $(($(wc -l <"$job_log") + 20))
}

have_all_jobs_run() {
    test -s "$sent_file" && ! grep -v -x -F -f "$job_log" <(seq 0 $(($(cat "$sent_file") - 1)))
}

await_all_jobs() {
    touch "$stop_file"
    await "all jobs have run" have_all_jobs_run
    say "all $(cat "$sent_file") jobs have run"
}

# keeping_two_copies COMMAND…: runs the command, and fails if a slot was seen with fewer than two copies meanwhile.
keeping_two_copies() {
    local watcher seen
    # The last call of an earlier watcher may still write to its file.
    seen=$(mktemp --tmpdir="$work")
    while sleep 0.2; do
        kvclient cluster status --json 2>/dev/null | grep -o -E '"without_(primary|backup)": *[0-9]+' || true
    done >"$seen" &
    watcher=$!
    "$@"
    kill "$watcher"
    grep -q '[: ]0$' "$seen" || fail "the status was never read"
    if grep -v '[: ]0$' "$seen"; then
        fail "slots had fewer than two copies"
    fi
}
