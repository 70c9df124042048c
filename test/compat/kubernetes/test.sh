#!/usr/bin/env bash
# Runs the tests of the Kubernetes storage layer against three kvd nodes, or with KVD_TEST_STORE=etcd
# against etcd. The arguments go to go test, as in -run TestWatch.
source "$(dirname "$0")/../../harness/suite.sh"

make --no-print-directory build
if [[ ${KVD_TEST_STORE:-} == etcd ]]; then
	go build -C bench/etcd -o "$bin/" ./etcdnode
fi
build_etcdctl "$bin"
export KVD_TEST_BINARIES=$bin
go run -C test/compat/kubernetes ./storagetests "$@"
go test -C test/compat/kubernetes -count=1 "$@" ./controlplane
