package tenants

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// Each subtest recreates a situation in which the limits or the audit log of another system have failed.
func TestMishaps(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3)
	t.Run("simultaneous connections", func(t *testing.T) { simultaneousConnections(w.in(t)) })
	t.Run("missed change", func(t *testing.T) { nodeMissesAChange(w.in(t)) })
	t.Run("refused write", func(t *testing.T) { refusalIsFree(w.in(t)) })
	t.Run("truncated log", func(t *testing.T) { auditLogIsTruncated(w.in(t)) })
	t.Run("stuck log", func(t *testing.T) { auditLogIsStuck(w.in(t)) })
}

// Connections that open together do not exceed the limit (ProxySQL 1626), and neither refused ones
// (ProxySQL 943) nor those with denied requests (PgBouncer 1237) keep their slots.
func simultaneousConnections(w world) {
	const limit, attempts = 3, 24
	w.addUser("pool")
	w.cli("user", "limit", "pool", "--connections", fmt.Sprint(limit))
	grant := client.Grant{Verb: client.VerbWrite, Keyspace: "shop"}
	connectAll := func(name string, want int64) {
		w.TB.(*testing.T).Run(name, func(t *testing.T) {
			var group sync.WaitGroup
			var served atomic.Int64
			for range attempts {
				send := w.in(t).connect("grpc", "pool", 1)
				group.Go(func() {
					if send(t.Context(), "pooled") == nil {
						served.Add(1)
					}
				})
			}
			group.Wait()
			if served.Load() != want {
				t.Errorf("%d connections were served, want %d", served.Load(), want)
			}
		})
		w.eventually("closed connections do not count", func() error {
			if n := w.usage("pool", "").Connections; n != 0 {
				return fmt.Errorf("%d do", n)
			}
			return nil
		})
	}
	connectAll("first", limit)
	w.must(w.admin.Admin().Revoke(w.Context(), "pool", grant))
	connectAll("denied", 0)
	w.must(w.admin.Admin().Grant(w.Context(), "pool", grant))
	connectAll("again", limit)
}

// A limit that was set or removed while a node was frozen or down also changes there (Vault 10191). The
// frozen node led the core.
func nodeMissesAChange(w world) {
	n := w.cluster.Nodes[2]
	w.addUser("absent")
	w.cluster.MoveLeader(w, fmt.Sprint(kv.SystemPartition), n)
	n.Pause(w)
	w.eventually("set the limit", func() error { return w.limitBytes("absent", "1") })
	n.Continue(w)
	send := w.connect("http", "absent", 2)
	w.eventually("a refusal", func() error {
		if err := send(w.Context(), "absent"); err == nil || !strings.Contains(err.Error(), "limit of 1 bytes") {
			return fmt.Errorf("the put returned %v", err)
		}
		return nil
	})
	n.Kill(w)
	w.eventually("remove the limit", func() error { return w.limitBytes("absent", "none") })
	n.Restart(w)
	send = w.connect("http", "absent", 2)
	for range 10 {
		w.must(send(w.Context(), "absent"))
	}
}

func (w world) limitBytes(user, amount string) error {
	if r := w.cluster.CLI(w, "user", "limit", user, "--bytes", amount); r.Code != 0 {
		return fmt.Errorf("%v", r)
	}
	return nil
}

// A write that its keyspace's limit refuses does not count toward that of its user (Sourcegraph 51899).
func refusalIsFree(w world) {
	w.addUser("refused")
	w.cli("user", "limit", "refused", "--bytes", "1KiB")
	w.cli("keyspace", "limit", "etcd", "--bytes", "1KiB")
	w.addUser("greedy")
	large := &pb.PutRequest{Key: []byte("large"), Value: make([]byte, 1<<20)}
	w.must(errOf(pb.NewKVClient(w.grpc("greedy", w.etcd[0])).Put(w.Context(), large)))
	w.refused(errOf(pb.NewKVClient(w.grpc("refused", w.etcd[0])).Put(w.Context(), large)), `keyspace "etcd" is over its limit`)
	w.must(w.connect("http", "refused", 0)(w.Context(), "elsewhere"))
}

// logrotate's copytruncate leaves no run of zeros before the next record (kubo-deployment 370).
func auditLogIsTruncated(w world) {
	send := w.connect("http", "admin", 0)
	for _, key := range []string{"before-rotation", "after-rotation"} {
		w.must(send(w.Context(), key))
		w.awaitRecord(key, func(r cluster.AuditRecord) bool { return r.Has("shop", key) })
		w.cluster.AuditRecords(w, "") // parses every line
		w.must(os.Truncate(w.cluster.Nodes[0].Data+".audit", 0))
	}
}

// If nobody reads the audit log's pipe, the node serves, reports the loss, and can be stopped
// (audit-userspace 254).
func auditLogIsStuck(w world) {
	n, pipe := w.cluster.Nodes[0], filepath.Join(w.TempDir(), "pipe")
	w.must(syscall.Mkfifo(pipe, 0o600))
	n.Stop(w)
	n.Flags = []string{"--audit-log", pipe}
	n.Restart(w)
	send, key := w.connect("grpc", "admin", 0), strings.Repeat("k", 8000)
	var group sync.WaitGroup
	for worker := range 32 {
		group.Go(func() {
			for i := range 80 { // more than the queue's 16 MiB in all
				if err := send(w.Context(), fmt.Sprint(worker, i, key)); err != nil {
					w.Error(err)
					return
				}
			}
		})
	}
	group.Wait()
	w.eventually("the status reports dropped records", func() error {
		if r := w.cluster.CLI(w, "status"); !strings.Contains(r.Stdout+r.Stderr, "audit log has dropped") {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	if code := n.Stop(w); code != 0 {
		w.Errorf("the node exited with %d", code)
	}
}
