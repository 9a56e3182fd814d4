# etcd's outage after its leader's death, for the trial `machine` of scripts/trials.sh, which reads this file.
#
# Three members run with default timers. One client puts through a follower, by etcd's HTTP gateway. A put that the follower
# forwards to the dead leader would hang for seconds, so each attempt is given up early: that is the best a client of etcd can do.
# The outage is the time from the last acknowledged put before the kill to the first one after it.
# shellcheck shell=bash
# shellcheck disable=SC2154 # dir, parent and rounds are those of trials.sh

readonly etcd_attempt_seconds=0.05 etcd_seconds_max=60
etcd_pids=()
# Of members 0 to 2 for clients, and then for each other.
etcd_ports=()

# etcd_ask MEMBER PATH JSON SECONDS: sets `answer` to the member's answer, and fails unless that is a success in time.
etcd_ask() {
    answer=
    {
        printf 'POST /v3/%s HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s' "$2" "${#3}" "$3" >&3 &&
            read -r -d '' -t "$4" answer <&3
    } 2>/dev/null 3<>"/dev/tcp/127.0.0.1/${etcd_ports[$1]}" || true
    [[ $answer == 'HTTP/1.0 200'* ]]
}

# Puts through a member until that is acknowledged.
etcd_put() { # MEMBER
    local until=$((SECONDS + etcd_seconds_max))
    until etcd_ask "$1" kv/put '{"key":"a2V5","value":"dmFsdWU="}' "$etcd_attempt_seconds"; do
        [ "$SECONDS" -lt "$until" ] || fail "etcd takes no put for $etcd_seconds_max s: $(tail -n 5 "$dir/etcd$1.log")"
        # An attempt that fails at once must not take the processor from the members.
        sleep 0.005
    done
}

etcd_leader() {
    local member
    for member in 0 1 2; do
        etcd_ask "$member" maintenance/status '{}' 5 || continue
        jq -e '.leader == .header.member_id' <<<"${answer#*$'\r\n\r\n'}" >/dev/null && echo "$member" && return
    done
    fail 'no member of etcd leads'
}

start_etcd() { # MEMBER
    local url=http://127.0.0.1
    etcd --name "m$1" --data-dir "$dir/etcd$1" \
        --listen-client-urls "$url:${etcd_ports[$1]}" --advertise-client-urls "$url:${etcd_ports[$1]}" \
        --listen-peer-urls "$url:${etcd_ports[$1 + 3]}" --initial-advertise-peer-urls "$url:${etcd_ports[$1 + 3]}" \
        --initial-cluster "m0=$url:${etcd_ports[3]},m1=$url:${etcd_ports[4]},m2=$url:${etcd_ports[5]}" \
        </dev/null >>"$dir/etcd$1.log" 2>&1 &
    etcd_pids[$1]=$!
}

kill_etcd() { # MEMBER
    { kill -9 "${etcd_pids[$1]}" && wait "${etcd_pids[$1]}"; } 2>/dev/null || true
    unset "etcd_pids[$1]"
}

end_etcd() {
    local member
    for member in "${!etcd_pids[@]}"; do kill_etcd "$member"; done
}

trial_etcd() {
    local member leader follower before_us outages=()
    if ! command -v etcd >/dev/null; then
        echo 'SKIPPED: etcd is not installed (Debian: apt-get install etcd-server), so its outage is not measured'
        return
    fi
    dir=$(mktemp -d "$parent/trials.XXXXXX")
    # Unused ports below those that the system gives to connections.
    mapfile -t etcd_ports < <(seq 12000 21999 | grep -vxFf <(ss -Htan | awk '{ sub(/.*:/, "", $4); print $4 }') | shuf -n 6)
    for member in 0 1 2; do start_etcd "$member"; done
    for _ in $(seq "$rounds"); do
        for member in 0 1 2; do etcd_put "$member"; done
        sleep 1.5
        leader=$(etcd_leader)
        follower=$(((leader + 1) % 3))
        etcd_put "$follower"
        before_us=${EPOCHREALTIME/[.,]/}
        kill_etcd "$leader"
        etcd_put "$follower"
        outages+=($(((${EPOCHREALTIME/[.,]/} - before_us) / 1000)))
        start_etcd "$leader"
    done
    down
    printf '%s\n' "${outages[@]}" | jq -rs --arg version "$(etcd --version | sed -n 's/^etcd Version: //p')" '
        sort | "| kill -9 of the leader of etcd \($version), \(length) times | outage median \(.[length / 2 | floor]) ms, \(.[0]) to \(.[-1]) ms |"'
}
