#!/usr/bin/env bash
# Stores pods in three kvd nodes through the Kubernetes storage layer, and kills the leader under load.
# With KUBE=DIR, it runs the real control plane in DIR instead. A relative DIR starts at the repository.
source "$(dirname "$0")/../../harness/suite.sh"

make --no-print-directory build
if [[ -z ${KUBE:-} ]]; then
	echo "building Kubernetes' storage layer: this takes a few minutes the first time"
	KVD_TEST_BINARIES=$bin go run -C test/compat/kubernetes ./controlplane
	exit
fi
kube=$(cd "$KUBE" && pwd)
build_etcd "$bin/_kube"
build_etcdctl "$bin/_kube"
build_etcdutl "$bin/_kube"
go run -C test/compat/kubernetes ./kubeplane -kube "$kube" -etcd "$bin/_kube" -kvd "$bin"
