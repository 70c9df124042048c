#!/usr/bin/env bash
# Runs Patroni and other users of etcd against etcd, and then against kvd. doc.go lists what to install.
# The arguments go to go test.
source "$(dirname "$0")/../../harness/suite.sh"

export KVD_TEST_DROPIN=$bin/_etcd
# etcd 3.4 is unpacked instead of installed, so that no service starts.
old=$KVD_TEST_DROPIN/3.4
if [[ ! -d $old ]]; then
	mkdir -p "$old.new"
	(cd "$old.new" && apt-get download 'etcd-server=3.4.*' 'etcd-client=3.4.*')
	for package in "$old.new"/*.deb; do
		dpkg -x "$package" "$old.new"
	done
	mv "$old.new" "$old"
fi
build_etcd "$KVD_TEST_DROPIN/etcd"
build_kvd_as_etcd "$KVD_TEST_DROPIN/kvd"
go test -tags invariants -count=1 -timeout 20m -v -skip Runbook "$@" ./test/compat/dropin
