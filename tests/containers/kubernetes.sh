#!/usr/bin/env bash
# Runs the Helm chart under a real kubelet, with TLS and users, while Sidekiq works.
#
#   tests/containers/kubernetes.sh
#
# It needs root; Debian's podman, runc, containerd, containernetworking-plugins, catatonit, iptables and ruby-sidekiq; and in
# $KUBERNETES_TOOLS/bin conda-forge's kubernetes-helm, kubernetes-server, kubernetes-client, etcd and coredns.
# RINGCASK_BINARIES names programs to use instead of building them. RINGCASK_KEEP=1 keeps the folder with the logs.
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

if [ -z "${work-}" ]; then
    isolated make_pause_image
    exit
fi

# shellcheck source=tests/containers/cluster.bash
source "$here/cluster.bash"

# deploy SETTING…: installs or changes the release.
deploy() {
    helm upgrade --install ring "$chart" --values "$work/values.yaml" --reuse-values --timeout 4m "${@/#/--set=}" >/dev/null
}

# Any server's pod will do. The service names one that is ready.
kvclient() {
    kubectl exec service/ring-ringcask --container server -- kvclient "$@"
}

# await_servers COUNT: waits until all pods are updated, and the ring has just so many servers with all their copies.
await_servers() {
    local set
    for set in ecs server; do
        await "the pods of $set are ready" kubectl rollout status "statefulset/ring-ringcask-$set" --timeout 1s
    done
    await "the ring has $1 servers" has_servers "$1"
    await "the cluster is healthy" kvclient cluster health --settled
}

has_servers() {
    kvclient cluster status | tee /dev/stderr | grep -c -E '^[0-9a-f]+ +ring-ringcask-server-.* (serving|away) ' | grep -qx "$1"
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

update() {
    deploy 'servers.extraArgs={--log-level=info}' 'ecs.extraArgs={--log-level=info}'
    await_servers 3
}

# lose POD: deletes a pod with its volume.
lose() {
    kubectl delete --wait=false "persistentvolumeclaim/data-$1" >/dev/null
    kubectl delete pod "$1" --grace-period 1 >/dev/null
    await "$1 is back" kubectl wait --for condition=Ready "pod/$1" --timeout 1s
}

start_cluster
add_volumes 12
kubectl label namespace default pod-security.kubernetes.io/enforce=restricted >/dev/null
cat >"$work/values.yaml" <<TXT
image: {repository: localhost/ringcask, tag: latest, pullPolicy: Never}
spread: soft
tls: {enabled: true}
backup: {enabled: true, existingClaim: backups}
TXT
kubectl apply --filename - >/dev/null <<TXT
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: backups}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
TXT
helm lint --quiet --strict "$chart" --values "$work/values.yaml" --set monitoring.enabled=true
deploy servers.resources.requests.cpu=100m ecs.rejoinGraceSeconds=20
await_servers 3
kvclient info | grep -E '^max_memory_bytes +[0-9]{9,10}$' >/dev/null
say "installed"

start_sidekiq
keeping_two_copies update
say "updated"

deploy servers.replicas=4
await_servers 4
deploy servers.replicas=3
await_servers 3
say "grown and shrunk"

await_all_jobs

kvclient put saved value >/dev/null
kubectl create job --from cronjob/ring-ringcask-backup backup >/dev/null
await "the backup is made" kubectl wait --for condition=Complete job/backup --timeout 1s
kvclient delete saved >/dev/null
kubectl exec --stdin ring-ringcask-server-0 --container server -- kvclient restore --cluster --keep-existing - <"$(echo "$work"/volume*/backup-*.backup)" >/dev/null
say "backed up and restored"

lose ring-ringcask-server-1
await_servers 3
lose ring-ringcask-ecs-1
await_servers 3
say "healed after two lost volumes"

kubectl delete pods --selector app.kubernetes.io/name=ringcask --grace-period 1 >/dev/null
await_servers 3
[ "$(kvclient get saved)" = value ] || fail "the restored key is lost"
say "all pods have new addresses, and the data is there"
