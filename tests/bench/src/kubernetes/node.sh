# shellcheck shell=sh
# Runs a node of Kubernetes with its control plane: node.sh OWN_NUMBER ADDRESS...
# It is the first process of new PID and mount namespaces, so its pods and mounts end with it.
set -eu
number=$1
shift
PATH=$PWD/bin:$PATH
cd kubernetes
home=$PWD
export KUBECONFIG="$home/kubeconfig"

members='' peer=0
for address; do
    peer=$((peer + 1))
    members=$members${members:+,}node$peer=https://$address:2380
    if [ $peer = "$number" ]; then own=$address; else ip route replace "10.88.$peer.0/24" via "$address"; fi
done
echo 1 >/proc/sys/net/ipv4/ip_forward

mkdir -p lib log net
mount -t tmpfs run /run
for directory in /var/lib/kubelet /var/lib/cni /var/log; do
    mkdir -p "$directory" "$home$directory"
    mount --bind "$home$directory" "$directory"
done
# The kubelet would change these settings for the whole machine.
for setting in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys kernel/keys/root_maxbytes; do
    cat "/proc/sys/$setting" >"/run/${setting##*/}"
    mount --bind "/run/${setting##*/}" "/proc/sys/$setting"
done

cat >kubeconfig <<END
{apiVersion: v1, kind: Config, current-context: bench, contexts: [{name: bench, context: {cluster: bench, user: bench}}],
 clusters: [{name: bench, cluster: {server: "https://$own:6443", certificate-authority: cert.pem}}],
 users: [{name: bench, user: {client-certificate: cert.pem, client-key: key.pem}}]}
END
cat >net/bridge.conflist <<END
{"cniVersion": "1.0.0", "name": "bench", "plugins": [{"type": "bridge", "bridge": "cni0", "isDefaultGateway": true,
 "ipam": {"type": "host-local", "subnet": "10.88.$number.0/24"}}]}
END
cat >containerd.toml <<END
version = 2
root = "$home/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/pause:bench"
restrict_oom_score_adj = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$home/net"}
END
# Test hosts share their control groups and their disk, so the kubelet manages neither.
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
failSwapOn: false
resolvConf: ""
cgroupsPerQOS: false
enforceNodeAllocatable: []
evictionHard: {memory.available: 100Mi}
imageGCHighThresholdPercent: 100
END

start() { "$@" >"log/${1##*/}" 2>&1 & }
retry() { until "$@" >log/waiting 2>&1; do sleep 1; done; }

# Another name tells this containerd from Docker's.
ln -s "$(command -v containerd)" kube-containerd
start ./kube-containerd --config containerd.toml
retry ctr --namespace k8s.io images import images.tar

start etcd --name "node$number" --data-dir etcd --initial-cluster "$members" \
    --listen-peer-urls "https://$own:2380" --initial-advertise-peer-urls "https://$own:2380" \
    --peer-cert-file cert.pem --peer-key-file key.pem --peer-trusted-ca-file cert.pem --peer-client-cert-auth \
    --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379
retry curl -sSf http://127.0.0.1:2379/health
# With etcd 3.4, the estimate of sizes would keep failing, and add to the idle cost.
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$own" --authorization-mode RBAC \
    --tls-cert-file cert.pem --tls-private-key-file key.pem --client-ca-file cert.pem \
    --service-account-key-file cert.pem --service-account-signing-key-file key.pem --service-account-issuer bench \
    --service-cluster-ip-range 10.89.0.0/24 --default-unreachable-toleration-seconds 0 --feature-gates SizeBasedListCostEstimate=false
retry kubectl get --raw /readyz

# The first node leads both, so that the loss of another one needs no election.
if [ "$number" != 1 ]; then retry kubectl --namespace kube-system get lease kube-controller-manager kube-scheduler; fi
start kube-controller-manager --kubeconfig kubeconfig --secure-port 0 --root-ca-file cert.pem --flex-volume-plugin-dir lib
start kube-scheduler --kubeconfig kubeconfig --secure-port 0
start kubelet --kubeconfig kubeconfig --config kubelet.yaml --hostname-override "node$number" --node-ip "$own" --volume-plugin-dir lib
start kube-proxy --kubeconfig kubeconfig --hostname-override "node$number" --proxy-mode nftables --conntrack-max-per-core 0
wait
