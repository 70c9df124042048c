#!/usr/bin/env bash
# Tests etcd's client and etcdctl against three kvd nodes, in both read modes. With KVD_TEST_STORE=etcd,
# it tests them against etcd. The arguments go to go test; -short skips the slow tests.
source "$(dirname "$0")/../../harness/suite.sh"

go test -C test/compat/etcd -count=1 -timeout 20m "$@" ./...
KVD_TEST_READ_MODE=lease go test -C test/compat/etcd -count=1 -timeout 10m -short "$@" .
