//go:build e2e

// Package suite has no tests of its own. It imports the dependencies of the etcd tests that
// test.sh runs, so that they stay in go.mod.
package suite

import (
	_ "go.etcd.io/etcd/server/v3/etcdmain"
	_ "go.etcd.io/etcd/tests/v3/framework/e2e"
	_ "go.etcd.io/etcd/tests/v3/framework/integration"
)
