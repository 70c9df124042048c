package daemon

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestEtcdFindsANoticeInEveryDirectory checks a member that began empty, and whose directory "member"
// is deleted at various times. Package test/compat/etcd checks that etcd does not start on the notice.
func TestEtcdFindsANoticeInEveryDirectory(t *testing.T) {
	members := newEtcdMembers(t, 1, "http")
	m := members[0]
	hasNotice := func(context.Context) error {
		text, err := os.ReadFile(filepath.Join(m.Dir, "member", "snap", "db"))
		if !strings.HasPrefix(string(text), "kvd has taken over") {
			return fmt.Errorf("etcd's database has the text %q: %v", text, err)
		}
		_, err = os.Stat(filepath.Join(m.Dir, "proxy"))
		return err
	}
	must := func(when string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", when, err)
		}
	}
	remove := func(dir string) { must("deleting "+dir, os.RemoveAll(filepath.Join(m.Dir, dir))) }

	startAll(t, members)
	must("before the first write", hasNotice(t.Context()))
	putAt(t, m.conn, "key")
	remove("proxy")
	remove("member")
	until(t, "the notice returns", hasNotice)
	remove("member")
	child.Stop(cluster.Patience, m.Process)
	must("after a stop", hasNotice(t.Context()))

	for _, deleted := range []bool{false, true} {
		if deleted {
			remove("member")
		}
		startAll(t, members)
		must("after a start", hasNotice(t.Context()))
		if n := countAt(t, m.conn); n != 1 {
			t.Errorf("the member has %d keys", n)
		}
		child.Stop(cluster.Patience, m.Process)
	}

	remove(etcdStoreDir)
	m.launch(t)
	m.AwaitLog(t, "put the store back")
}
