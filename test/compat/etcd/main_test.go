package etcd

import (
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/kvd-db/kvd/test/compat/etcd/store"
)

// shared is the store of all tests.
var shared *store.Store

func TestMain(m *testing.M) {
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	kind, err := store.Chosen()
	if err != nil {
		return 0, err
	}
	dir, err := os.MkdirTemp("", "kvd-test-etcd-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	if shared, err = store.Start(context.Background(), store.Options{Kind: kind, Dir: dir}); err != nil {
		return 0, err
	}
	defer shared.Stop()
	return m.Run(), nil
}
