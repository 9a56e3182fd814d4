#!/usr/bin/env bash
# Runs compose.yaml under Podman, with a certificate that has only names, while Sidekiq finds its server by Sentinel.
#
#   tests/containers/compose.sh
#
# It needs root, and Debian's podman, podman-compose, runc, netavark, aardvark-dns, iptables and ruby-sidekiq.
# RINGCASK_BINARIES names programs to use instead of building them. RINGCASK_KEEP=1 keeps the folder with the logs.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=tests/containers/common.bash
source "$here/common.bash"

nodes=(ecs ecs2 ecs3)
servers=(server1 server2 server3)

# Adds TLS and a limit of memory to compose.yaml.
write_settings() {
    local names service
    mkdir -m 755 "$work/tls" "$work/jobs"
    names=$(printf 'DNS:%s,' "${nodes[@]}" "${servers[@]}")
    openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=authority -keyout "$work/ca.key" -out "$work/tls/ca.crt" 2>/dev/null
    openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=ringcask -CA "$work/tls/ca.crt" -CAkey "$work/ca.key" \
        -addext basicConstraints=CA:FALSE -addext "subjectAltName=${names%,}" -keyout "$work/tls/tls.key" -out "$work/tls/tls.crt" 2>/dev/null
    chown -R 65532 "$work/tls"
    cp "$top/scripts/package/container/compose.yaml" "$work"
    {
        echo "networks: {default: {internal: true}}"
        echo "services:"
        for service in "${nodes[@]}" "${servers[@]}"; do
            cat <<TXT
  $service:
    mem_limit: 512m
    volumes: ["$work/tls:/tls:ro"]
    environment: {RINGCASK_TLS_CA: /tls/ca.crt,
      RINGCASK_SERVER_TLS_CA: /tls/ca.crt, RINGCASK_SERVER_TLS_CERT: /tls/tls.crt, RINGCASK_SERVER_TLS_KEY: /tls/tls.key,
      RINGCASK_ECS_TLS_CA: /tls/ca.crt, RINGCASK_ECS_TLS_CERT: /tls/tls.crt, RINGCASK_ECS_TLS_KEY: /tls/tls.key}
TXT
        done
    } >"$work/test.yaml"
}

if [ -z "${work-}" ]; then
    isolated write_settings
    exit
fi

compose() {
    podman-compose --project-name ringcask --file "$work/compose.yaml" --file "$work/test.yaml" "$@" >>"$work/compose.log" 2>&1 ||
        fail "podman-compose $*: $(tail "$work/compose.log")"
}

kvclient() {
    podman exec --env RINGCASK_SERVERS=server1:5153,server2:5153,server3:5153 client kvclient "$@"
}

# A container for clients. It borrows Ruby from this machine.
start_clients() {
    local folder mounts=()
    for folder in /usr/lib /usr/share /lib /lib64 /etc/alternatives /var/lib/gems "$here" "$work/tls" /usr/bin/ruby /usr/bin/sidekiq /usr/bin/sleep; do
        [ ! -e "$folder" ] || mounts+=(--volume "$folder:$folder:ro")
    done
    touch "$job_log"
    podman run --detach --name client --network ringcask_default --user 0 "${mounts[@]}" --volume "$work/jobs:$work/jobs" \
        --env "RINGCASK_TLS_CA=$work/tls/ca.crt" --env "JOB_LOG=$job_log" --env "SENTINELS=${servers[*]/%/:5153}" ringcask sleep infinity >/dev/null
    await_health
    podman exec client ruby /usr/bin/sidekiq --require "$here/sidekiq_jobs.rb" >"$work/sidekiq.log" 2>&1 &
    podman exec client ruby "$here/sidekiq_jobs.rb" "$stop_file" "$sent_file" >"$work/sender.log" 2>&1 &
    await_new_jobs
}

is_whole() {
    kvclient cluster health --settled && kvclient cluster nodes | grep "leads 3 voters" &&
        [ "$(kvclient cluster status | grep -c -E '^[0-9a-f]+ +server[123]:5153 .* serving ')" -eq 3 ]
}

await_health() {
    await "the cluster is whole" is_whole
}

addresses() {
    local service
    for service in "${nodes[@]}" "${servers[@]}"; do
        podman inspect --format '{{.Name}} {{.NetworkSettings.Networks.ringcask_default.IPAddress}}' "ringcask_${service}_1"
    done
}

restart_one_by_one() {
    local service
    for service in "${nodes[@]}" "${servers[@]}"; do
        podman restart --time 90 "ringcask_${service}_1" >/dev/null
        await_health
    done
}

# lose SERVICE: kills its container, empties its volume, and starts it again.
lose() {
    podman stop --time 0 "ringcask_$1_1" >/dev/null 2>&1
    find "$(podman volume inspect --format '{{.Mountpoint}}' "ringcask_$1")" -mindepth 1 -delete
    podman start "ringcask_$1_1" >/dev/null
    await_health
    await_new_jobs
}

mount -t tmpfs tmpfs /run
ip link set lo up
compose up --detach --no-build
start_clients
kvclient put saved value >/dev/null
limit=$(kvclient info | awk '$1 == "max_memory_bytes" { print $2 }')
((limit > 256 << 20 && limit < 512 << 20)) || fail "--max-memory is $limit in a container of 512 MiB"
say "started"

keeping_two_copies restart_one_by_one
say "restarted one by one"

# Until here no reply may be lost. The new jobs end the plain pops that still wait.
touch "$job_log.keep"
await_new_jobs
await_new_jobs

master=$(podman exec client ruby "$here/sidekiq_jobs.rb" master)
podman stop --time 0 "ringcask_${master}_1" >/dev/null 2>&1
await_new_jobs
podman start "ringcask_${master}_1" >/dev/null
await_health
say "worked while $master was dead"

lose server2
lose ecs
say "healed after two lost volumes"

addresses >"$work/addresses"
podman stop --time 0 --filter name=ringcask_ >/dev/null 2>&1
podman start --filter name=ringcask_ >/dev/null
await_health
if addresses | grep -x -F -f "$work/addresses"; then
    fail "these containers have kept their addresses"
fi
await_new_jobs
say "worked with new addresses for all"

[ "$(kvclient get saved)" = value ] || fail "a key is lost"
await_all_jobs
grep "kept jobs" "$work/sender.log"
podman rm --all --force --time 0 >/dev/null 2>&1
