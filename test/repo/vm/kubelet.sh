#!/bin/bash
# Runs in the guest, and makes it a node of the control plane at 192.0.2.1.
set -euo pipefail
modprobe -a virtio_net overlay
ip address add 192.0.2.2/24 dev eth0
ip link set eth0 up
ip route add default via 192.0.2.1
echo 1 >/proc/sys/net/ipv4/ip_forward
# The guest's own programs resolve names as a pod does.
printf 'nameserver 192.0.2.1\nsearch svc.cluster.local cluster.local\noptions ndots:5\n' >/etc/resolv.conf

mkdir -p /etc/cni/net.d
cat >/etc/cni/net.d/pods.conflist <<'JSON'
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
	{"type": "ptp", "ipam": {"type": "host-local", "subnet": "10.244.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
JSON
cat >/etc/containerd/config.toml <<'TOML'
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:local"
cni.bin_dir = "/usr/lib/cni"
TOML
systemctl start containerd
for image in pause kvd; do
	ctr --namespace k8s.io images import /mnt/$image.tar
done

# Only the control plane can reach the kubelet's port. The long intervals save emulated work.
cat >/etc/kubelet.yaml <<'YAML'
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [192.0.2.1]
clusterDomain: cluster.local
resolvConf: ""
nodeStatusUpdateFrequency: 30s
YAML
systemd-run -qu kubelet /mnt/kubelet --config /etc/kubelet.yaml --kubeconfig /mnt/kubelet.conf --node-ip 192.0.2.2 --housekeeping-interval 1m
systemd-run -qu kube-proxy /mnt/kube-proxy --kubeconfig /mnt/kube-proxy.conf --cluster-cidr 10.244.0.0/24 --conntrack-max-per-core 0
