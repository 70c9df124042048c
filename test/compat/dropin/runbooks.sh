#!/usr/bin/env bash
# Follows etcd's runbooks on etcd and on kvd, and compares the outcomes. The arguments go to go test, as
# in -run RunbookPeerTLS.
source "$(dirname "$0")/../../harness/suite.sh"

export KVD_TEST_DROPIN=$bin/_etcd
build_etcd "$KVD_TEST_DROPIN/etcd"
build_kvd_as_etcd "$KVD_TEST_DROPIN/kvd"
build_etcdctl "$KVD_TEST_DROPIN"
build_etcdutl "$KVD_TEST_DROPIN"
go test -tags invariants -count=1 -timeout 40m -v -run Runbook "$@" ./test/compat/dropin
