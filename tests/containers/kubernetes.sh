#!/usr/bin/env bash
# Runs the Helm chart under a real kubelet, with TLS and users, while Sidekiq works.
#
#   tests/containers/kubernetes.sh
#
# It needs root; Debian's podman, runc, containerd, containernetworking-plugins, catatonit, iptables, ruby-sidekiq, redis-tools, rclone
# and age; and in $KUBERNETES_TOOLS/bin conda-forge's kubernetes-helm, kubernetes-server, kubernetes-client, etcd and coredns.
# RINGCASK_BINARIES names programs to use instead of building them, and RINGCASK_RELEASED_BINARIES those of 0.1.16.
# RINGCASK_KEEP=1 keeps the folder with the logs, those of deleted pods too.
# Let nothing else run meanwhile: the pods request little processor time, and a build beside them starves them until Sidekiq times out.
#
# Between its steps it waits only for what Kubernetes waits for: that the pods are ready.
#
# It upgrades from the last release and back, updates while a pod is down, grows, shrinks, and loses a volume. It also
# tests the hooks of applications, the recorder, backups to a claim, `port-forward`, zones, and two servers without TLS.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=tests/containers/common.bash
source "$here/common.bash"
chart=$top/scripts/package/helm
tools=${KUBERNETES_TOOLS:?must name the folder with bin/kubelet and the others}

# Every pod has a container that only waits. No registry is there to give its image.
make_pause_image() {
    tar -C /usr/bin -c catatonit | podman import --quiet --change 'ENTRYPOINT ["/catatonit", "-P"]' - localhost/pause:1 >/dev/null
}

make_released_image() {
    local binaries=${RINGCASK_RELEASED_BINARIES-}
    if [ -z "$binaries" ]; then
        mkdir "$work/released"
        git -C "$top" archive 7c9437f9 | tar -C "$work/released" -x
        CARGO_TARGET_DIR=$work/released/target cargo build --quiet --locked --bins --manifest-path "$work/released/Cargo.toml"
        binaries=$work/released/target/debug
    fi
    podman tag ringcask ringcask:new
    RINGCASK_BINARIES=$binaries "$top/scripts/package.sh" --out "$work" image >/dev/null
    podman tag ringcask:new ringcask
}

make_other_images() {
    make_pause_image
    make_released_image
}

if [ -z "${work-}" ]; then
    isolated make_other_images
    exit
fi

# shellcheck source=tests/containers/cluster.bash
source "$here/cluster.bash"

release=ring

# deploy SETTING…: installs or changes the release.
deploy() {
    helm upgrade --install "$release" "$chart" --reset-then-reuse-values --timeout 4m "${@/#/--set=}" >/dev/null || return
    await_pods
}

revision() {
    helm get all "$release" --template '{{ .Release.Version }}'
}

# roll_back [REVISION]
roll_back() {
    helm rollback "$release" "$@" --timeout 4m >/dev/null || return
    await_pods
}

# Any server's pod will do. The service names one that is ready.
kvclient() {
    kubectl exec "service/$release-ringcask" --container server -- kvclient "$@"
}

await_pods() {
    local set
    for set in ecs server; do
        await "the pods of $set are ready" kubectl rollout status "statefulset/$release-ringcask-$set" --timeout 1s
    done
}

# expect_status PATTERN COUNT: fails unless so many lines of the status match.
expect_status() {
    await "the status is read" kvclient cluster status --json
    kvclient cluster status >"$work/status" || true
    [ "$(grep -c -E "$1" "$work/status")" = "$2" ] || fail "not $2 lines match $1: $(cat "$work/status")"
}

expect_servers() {
    expect_status "^[0-9a-f]+ +$release-ringcask-server-.* (serving|away) " "$1"
}

expect_version() {
    kubectl exec "$release-ringcask-server-0" --container server -- kvserver --version | grep -qF "$1" || fail "$1 does not run"
}

secret() {
    kubectl get secret "$1" --output "go-template={{ index .data \"$2\" | base64decode }}"
}

start_sidekiq() {
    secret ring-ringcask-tls ca.crt >"$work/ca.crt"
    REDIS_PASSWORD=$(secret ring-ringcask password)
    export REDIS_PASSWORD RINGCASK_TLS_CA=$work/ca.crt JOB_LOG=$job_log SENTINELS=ring-ringcask.default.svc.cluster.local:26379
    mkdir "$work/jobs"
    touch "$job_log"
    start sidekiq --require "$here/sidekiq_jobs.rb"
    start ruby "$here/sidekiq_jobs.rb" "$stop_file" "$sent_file"
    await_new_jobs
}

# Both sets of pods are replaced at the same time.
change_image() {
    deploy image.tag=new
    expect_version 0.1.17
    roll_back
    expect_version 0.1.16
    deploy image.tag=new
    kvclient cluster raise-level >/dev/null
}

update_while_a_pod_is_down() {
    local flags='servers.extraArgs={--log-level=info}'
    kubectl cordon node >/dev/null
    kubectl delete pod ring-ringcask-server-0 >/dev/null
    if deploy "$flags" 2>"$work/refusal" || ! grep -q skipChecks "$work/refusal"; then
        fail "the update was not refused: $(cat "$work/refusal")"
    fi
    kubectl uncordon node >/dev/null
    await_pods
    deploy "$flags"
}

grow_and_shrink() {
    deploy servers.replicas=4
    expect_servers 4
    deploy servers.replicas=3
    expect_servers 3
}

roll_back_a_scale_up() {
    deploy servers.replicas=6
    expect_servers 6
    roll_back
    expect_servers 3
}

shop_address() {
    secret "$release-ringcask-app-shop" address
}

# ask ADDRESS WORD…: prints the reply that a new client of an application gets.
ask() {
    redis-cli --no-auth-warning --cacert "$work/ca.crt" -u "$@" 2>&1
}

# expect_writes ADDRESS…
expect_writes() {
    local address reply
    for address; do
        reply=$(ask "$address" incr writes) || true
        [[ $reply =~ ^[0-9]+$ ]] || fail "a client cannot write: $reply"
    done
}

# The application's data is over the limit in the values, so each later hook must keep the raised one.
add_an_application() {
    deploy apps.shop.kind=queue apps.shop.maxmemory=64KiB
    expect_writes "$(shop_address)"
    kubectl logs job/ring-ringcask-apps --container app-shop >"$work/hook"
    grep -qF "@ring-ringcask.default.svc.cluster.local:6379" "$work/hook" || fail "the address is not the service's: $(cat "$work/hook")"
    kvclient app set shop --maxmemory 1MiB >/dev/null
    [ "$(ask "$(shop_address)" setrange data 99999 x)" = 100000 ] || fail "the raised limit does not hold"
}

change_a_password() {
    local first second first_revision last_revision
    first=$(shop_address)
    first_revision=$(revision)
    deploy apps.shop.passwordVersion=2
    second=$(shop_address)
    [ "$second" != "$first" ] || fail "the password has not changed"
    expect_writes "$first" "$second"

    roll_back
    [ "$(shop_address)" = "$first" ] || fail "the secret has not gone back"
    expect_writes "$first" "$second"
    deploy apps.shop.passwordVersion=2
    [ "$(shop_address)" = "$second" ] || fail "version 2 has got another password"

    deploy apps.shop.dropOldPassword=true
    last_revision=$(revision)
    if roll_back "$first_revision" 2>/dev/null; then
        fail "a rollback has given out the ended password"
    fi
    kubectl logs job/ring-ringcask-rollback-check --container app-shop >"$work/hook"
    grep -q "would be locked out" "$work/hook" || fail "the rollback has failed for another reason: $(cat "$work/hook")"
    [ "$(shop_address)" = "$second" ] || fail "the refused rollback has changed the secret"
    # Until this, Helm takes the refused rollback to be in progress.
    roll_back "$last_revision"
    [[ $(ask "$first" ping) = *WRONGPASS* ]] || fail "the ended password logs in"
    expect_writes "$second"
}

# in_recorder WORD…: runs kvclient in the recorder's pod, with the secret key as its input.
in_recorder() {
    kubectl exec --stdin ring-ringcask-history-0 --container recorder -- kvclient "$@" <"$work/history.key"
}

# The remote is a folder of the recorder's volume, and rclone is that of the image.
restore_from_the_history() {
    local remote=:local:/data/remote write_count
    age-keygen --output "$work/history.key" 2>/dev/null
    write_count=$(ask "$(shop_address)" get writes)
    deploy history.{enabled=true,keep=1d12h,every=1s,storage.size=1Gi} \
        history.rclone.{image=,remote=$remote,recipient="$(age-keygen -y "$work/history.key")"}
    await "the remote has a moment" in_recorder verify "$remote" --identity /dev/stdin
    in_recorder restore --cluster "$remote" --identity /dev/stdin --app shop --as shop-old >"$work/last" 2>&1 || fail "$(cat "$work/last")"
    [ "$(kvclient --app shop-old get writes)" = "$write_count" ] || fail "the history lacks a write"
    kvclient app remove shop-old --yes >/dev/null
}

# lose POD: deletes a pod with its volume.
lose() {
    kubectl delete --wait=false "persistentvolumeclaim/data-$1" >/dev/null
    kubectl delete pod "$1" >/dev/null
    await "$1 is back" kubectl wait --for condition=Ready "pod/$1" --timeout 1s
}

# As in an upgrade of hosts with local volumes.
lose_a_volume_and_stop_the_next() {
    lose ring-ringcask-server-1
    kubectl delete pod ring-ringcask-server-2 >/dev/null
    await_pods
}

# expect_forwarded_ping [AUTHORITY]: reaches the release through `kubectl port-forward`, with TLS if a certificate is given.
expect_forwarded_ping() {
    local forwarder
    start kubectl port-forward "service/$release-ringcask" 16379:6379
    forwarder=$!
    await "the forwarded port answers" ruby "$here/ping.rb" 16379 "$(secret "$release-ringcask" password)" "$@"
    kill "$forwarder"
}

start_cluster
add_volumes 20
kubectl label namespace default pod-security.kubernetes.io/enforce=restricted >/dev/null
kubectl label node node topology.kubernetes.io/zone=east >/dev/null
kubectl apply --filename - >/dev/null <<TXT
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: backups}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
TXT
helm lint --quiet --strict "$chart" --set monitoring.enabled=true,tls.enabled=true
on_this_host=(image.repository=localhost/ringcask image.pullPolicy=Never spread=soft servers.resources.requests.{cpu=50m,memory=100Mi})

deploy "${on_this_host[@]}" image.tag=0.1.16 ecs.maxFormatLevel=9 tls.enabled=true backup.enabled=true backup.existingClaim=backups
await "the new cluster is healthy" kvclient cluster health --settled
kvclient info | grep -E '^max_memory_bytes +[0-9]{9,10}$' >/dev/null
say "installed"

start_sidekiq
for step in change_image add_an_application change_a_password restore_from_the_history \
    update_while_a_pod_is_down grow_and_shrink roll_back_a_scale_up lose_a_volume_and_stop_the_next; do
    keeping_two_copies "$step"
    say "$step"
done
await_all_jobs

expect_forwarded_ping "$work/ca.crt"
kvclient put saved value >/dev/null
kubectl create job --from cronjob/ring-ringcask-backup backup >/dev/null
await "the backup is made" kubectl wait --for condition=Complete job/backup --timeout 1s
kubectl exec ring-ringcask-server-0 --container server -- kvclient backup --to - >"$work/own.backup"
for file in "$work"/volume*/backup-*.backup "$work/own.backup"; do
    kvclient delete saved >/dev/null
    kubectl exec --stdin ring-ringcask-server-0 --container server -- kvclient restore --cluster --keep-existing - <"$file" >"$work/last" 2>&1
    [ "$(kvclient get saved)" = value ] || fail "$file lacks a key"
done
say "backed up and restored"

lose ring-ringcask-ecs-1
kubectl delete pods --selector app.kubernetes.io/name=ringcask --grace-period 1 >/dev/null
await_pods
await "the cluster is healthy" kvclient cluster health --settled
# The server that has lost its volume is listed for the rejoin grace.
expect_status " serving " 3
[ "$(kvclient get saved)" = value ] || fail "the restored key is lost"
expect_writes "$(shop_address)"
say "all pods have new addresses, and the data is there"
helm uninstall ring >/dev/null

# This version of Kubernetes gives pods their zone only with a feature gate.
release=plain
deploy "${on_this_host[@]}" image.tag=new spreadOverZones=true skipChecks=true servers.replicas=2 apps.shop.kind=store
kvclient cluster status --json | grep -o '"zone":"[^"]*"' | sort -u >"$work/zones"
[ "$(cat "$work/zones")" = '"zone":"east"' ] || fail "the zones are: $(cat "$work/zones")"
expect_forwarded_ping
expect_writes "$(shop_address)"
say "a release of two servers without TLS works, and they know their zone"
