# A Kubernetes cluster of one node, for kubernetes.sh. Call `start_cluster` as root, in a network, mount and process
# namespace of its own, with $work and $tools set. It reaches no other network.
# shellcheck disable=SC2154 # The caller sets those two.

node_ip=10.88.0.1

# start NAME ARGUMENT…: runs a program in the background, with a log.
start() {
    "$@" >"$work/$1.log" 2>&1 &
}

isolate() {
    local setting path
    # The kubelet would change these for the whole machine.
    for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
        kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
        path=$work/${setting//[\/=]/_}
        echo "${setting#*=}" >"$path"
        mount --bind "$path" "/proc/sys/${setting%=*}"
    done
    mount -t tmpfs tmpfs /run
    mkdir "$work/log"
    mount --bind "$work/log" /var/log
    for path in /var/lib/kubelet /var/lib/cni; do
        mkdir -p "$path"
        mount -t tmpfs tmpfs "$path"
    done
    mount --make-rshared /
    ip link set lo up
    ip link add pods type bridge
    ip address add "$node_ip/24" dev pods
    ip link set pods up
    # Services have addresses that no interface has.
    ip route add default dev pods
    sysctl --quiet --write net.ipv4.ip_forward=1
}

write_settings() {
    openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=test -addext "subjectAltName=IP:$node_ip" \
        -keyout "$work/key.pem" -out "$work/cert.pem" 2>/dev/null
    echo "test,test,test,system:masters" >"$work/tokens"
    export KUBECONFIG=$work/kubeconfig
    kubectl config set-cluster test --server "https://$node_ip:6443" --certificate-authority "$work/cert.pem"
    kubectl config set-credentials test --token test
    kubectl config set-context test --cluster test --user test
    kubectl config use-context test
    mkdir "$work/cni"
    cat >"$work/cni/pods.conflist" <<TXT
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "10.88.0.0/24"}}]}
TXT
    cat >"$work/containerd.toml" <<TXT
version = 2
root = "$work/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$work/cni"}
TXT
    cat >"$work/kubelet.yaml" <<TXT
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$node_ip]
clusterDomain: cluster.local
resolvConf: ""
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
failCgroupV1: false
evictionHard: {memory.available: 1Mi}
imageGCHighThresholdPercent: 100
featureGates: {KubeletInUserNamespace: true}
TXT
    printf '.:53 {\nbind %s\nkubernetes cluster.local {\nkubeconfig %s\n}\n}\n' "$node_ip" "$KUBECONFIG" >"$work/Corefile"
}

# Gives containerd an image of Podman.
import_image() {
    podman save "$1" | ctr --namespace k8s.io images import -
}

# The kubelet deletes a pod's log with the pod. A second link to each file keeps it.
keep_pod_logs() {
    while sleep 1; do
        cp --archive --link --no-clobber --no-target-directory "$work/log/pods" "$work/pod-logs" || true
    done
}

start_cluster() {
    export PATH=$tools/bin:$PATH
    isolate
    write_settings >/dev/null
    start etcd --data-dir "$work/etcd" --unsafe-no-fsync
    start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$node_ip" --service-cluster-ip-range 10.89.0.0/24 \
        --tls-cert-file "$work/cert.pem" --tls-private-key-file "$work/key.pem" --token-auth-file "$work/tokens" \
        --service-account-key-file "$work/key.pem" --service-account-signing-key-file "$work/key.pem" \
        --service-account-issuer test --kubelet-preferred-address-types InternalIP --cert-dir "$work" \
        --feature-gates PodTopologyLabelsAdmission=true
    start containerd --config "$work/containerd.toml"
    await "the API server runs" kubectl get --raw /readyz
    await "containerd runs" ctr version
    import_image localhost/pause:1 >/dev/null
    import_image localhost/ringcask:new >/dev/null
    import_image localhost/ringcask:0.1.16 >/dev/null
    start kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
    start kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
    start kubelet --kubeconfig "$KUBECONFIG" --config "$work/kubelet.yaml" --node-ip "$node_ip" --hostname-override node
    start kube-proxy --kubeconfig "$KUBECONFIG" --hostname-override node --masquerade-all --conntrack-max-per-core 0 \
        --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
    start coredns -conf "$work/Corefile"
    start keep_pod_logs
    await "the node is ready" kubectl wait --for condition=Ready node/node --timeout 1s
    # Clients of the test run beside the pods, and use their names.
    echo "nameserver $node_ip" >"$work/resolv.conf"
    mount --bind "$work/resolv.conf" /etc/resolv.conf
}

# Makes so many volumes, because nothing provisions them here.
add_volumes() {
    local number
    for number in $(seq "$1"); do
        install -d -o 65532 "$work/volume$number"
        kubectl apply --filename - >/dev/null <<TXT
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: volume$number},
  spec: {capacity: {storage: 10Gi}, accessModes: [ReadWriteOnce], hostPath: {path: "$work/volume$number"}}}
TXT
    done
}
