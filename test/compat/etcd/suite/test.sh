#!/usr/bin/env bash
# Runs etcd's own tests/common against kvd under the name etcd, or with KVD_TEST_STORE=etcd against etcd.
# exceptions.txt lists the tests that fail. The arguments go to the runner: -run TestKVPut/NoTLS, -jobs 2.
source "$(dirname "$0")/../../../harness/suite.sh"

store=${KVD_TEST_STORE:-kvd}
programs=$bin/_etcd/$store
if [[ $store == etcd ]]; then
	build_etcd "$programs"
else
	build_kvd_as_etcd "$programs"
fi
build_etcdctl "$programs"
cd test/compat/etcd/suite
go test -tags e2e -vet=off -c -o "$programs/common.test" go.etcd.io/etcd/tests/v3/common
go test ./runner
go run ./runner -bin "$programs" -fixtures "$(go list -m -f '{{.Dir}}' go.etcd.io/etcd/tests/v3)/fixtures" "$@"
