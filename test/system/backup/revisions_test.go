package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/internal/etcd/snapshot"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// port is the etcd port of one node. All calls are about the key "k".
type port struct {
	t    *testing.T
	conn *grpc.ClientConn
}

var key = []byte("k")

// startWithPorts starts nodes that serve the keyspace "etcd". Of three, two are followers.
func startWithPorts(t *testing.T, c *cluster.Cluster) (ports []port) {
	for i, address := range cluster.FreeAddresses(t, len(c.Nodes)) {
		c.Nodes[i].Flags = []string{"--etcd-listen", address}
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
			grpc.WithDefaultCallOptions(grpc.WaitForReady(true)))
		must(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		ports = append(ports, port{t, conn})
	}
	c.Restart(t)
	return ports
}

func (p port) context() context.Context {
	ctx, cancel := context.WithTimeout(p.t.Context(), cluster.Patience)
	p.t.Cleanup(cancel)
	return ctx
}

func (p port) put(value string) int64 {
	p.t.Helper()
	a, err := pb.NewKVClient(p.conn).Put(p.context(), &pb.PutRequest{Key: key, Value: []byte(value)})
	must(p.t, err)
	return a.Header.Revision
}

// await waits until the node's own replica has a revision for which ok holds.
func (p port) await(c *cluster.Cluster, ok func(revision int64) bool) (revision int64) {
	p.t.Helper()
	c.Eventually(p.t, "a revision at an etcd port", func() error {
		a, err := pb.NewKVClient(p.conn).Range(p.context(), &pb.RangeRequest{Key: key, Serializable: true})
		if revision = a.GetHeader().GetRevision(); err == nil && !ok(revision) {
			err = fmt.Errorf("it is at %d", revision)
		}
		return err
	})
	return revision
}

// reads expects a value, or "compacted", from every kind of read at a revision.
func (p port) reads(at int64, want string) {
	p.t.Helper()
	client := pb.NewKVClient(p.conn)
	check := func(how string, a *pb.RangeResponse, err error) {
		p.t.Helper()
		got := fmt.Sprint(a.GetKvs(), err)
		if errors.Is(err, rpctypes.ErrGRPCCompacted) {
			got = "compacted"
		} else if len(a.GetKvs()) == 1 {
			got = string(a.Kvs[0].Value)
		}
		if got != want {
			p.t.Errorf("%s at revision %d: %s, want %s", how, at, got, want)
		}
	}
	neverTaken := []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key}}}}
	for _, q := range []*pb.RangeRequest{
		{Key: key, Revision: at},
		{Key: key, Revision: at, Serializable: true},
		{Key: key, RangeEnd: []byte("l"), Revision: at}, // a follower serves the rows
	} {
		a, err := client.Range(p.context(), q)
		check(fmt.Sprint("range ", q), a, err)
		for _, otherwise := range [][]*pb.RequestOp{nil, neverTaken} {
			read := []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: q}}}
			done, err := client.Txn(p.context(), &pb.TxnRequest{Success: read, Failure: otherwise})
			if a = nil; err == nil {
				a = done.Responses[0].GetResponseRange()
			}
			check(fmt.Sprint("transaction ", q, otherwise), a, err)
		}
	}
}

// watch starts a watch. The result expects its events' values, or the compaction that ends it.
func (p port) watch(from int64) (expect func(want string)) {
	p.t.Helper()
	s, err := pb.NewWatchClient(p.conn).Watch(p.context())
	must(p.t, err)
	must(p.t, s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key, StartRevision: from}}}))
	_, err = s.Recv()
	must(p.t, err)
	return func(want string) {
		p.t.Helper()
		var got []string
		for strings.Join(got, " ") != want {
			a, err := s.Recv()
			must(p.t, err)
			for _, e := range a.Events {
				got = append(got, string(e.Kv.Value))
			}
			if a.Canceled {
				got = append(got, compactedAt(a.CompactRevision))
			}
			if !strings.HasPrefix(want, strings.Join(got, " ")) {
				p.t.Fatalf("a watch from %d gets %q, want %q", from, got, want)
			}
		}
	}
}

// floor expects a watch of an empty keyspace to be canceled, and returns the revision that the error names.
func (p port) floor(from int64) int64 {
	p.t.Helper()
	s, err := pb.NewWatchClient(p.conn).Watch(p.context())
	must(p.t, err)
	must(p.t, s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key, StartRevision: from}}}))
	for {
		a, err := s.Recv()
		if must(p.t, err); a.Canceled {
			return a.CompactRevision
		}
	}
}

func compactedAt(revision int64) string { return fmt.Sprint("compacted@", revision) }

func (p port) save(path string) {
	p.t.Helper()
	s, err := pb.NewMaintenanceClient(p.conn).Snapshot(p.context(), &pb.SnapshotRequest{})
	must(p.t, err)
	var file []byte
	for {
		part, err := s.Recv()
		if err == io.EOF {
			break
		}
		must(p.t, err)
		file = append(file, part.Blob...)
	}
	must(p.t, os.WriteFile(path, file, 0o600))
}

func token(t *testing.T, c *cluster.Cluster) uint64 {
	t.Helper()
	n, err := strconv.ParseUint(strings.TrimSpace(c.MustCLI(t, "lock", "job", "--", "sh", "-c", "echo $KVD_LOCK_TOKEN")), 10, 64)
	must(t, err)
	return n
}

// drop returns once all ports serve a new, empty keyspace.
func drop(t *testing.T, c *cluster.Cluster, ports []port) {
	t.Helper()
	c.MustCLI(t, "keyspace", "drop", "etcd", "--yes")
	for _, p := range ports {
		p.await(c, func(r int64) bool { return r == 1 })
	}
}

// arrived waits until all replicas have the end of an import, and returns its revision.
func arrived(c *cluster.Cluster, ports []port) (revision int64) {
	for _, p := range ports {
		revision = p.await(c, func(r int64) bool { return r > 1 })
	}
	return revision
}

// TestRecreatedKeyspaceReusesNoRevision shows rule R40.
func TestRecreatedKeyspaceReusesNoRevision(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 3)
	ports := startWithPorts(t, c)
	for range 2 {
		ports[0].put("old")
		old := ports[1].put("old")
		drop(t, c, ports)
		floor, fresh := ports[2].floor(old+1), ports[0].watch(0)
		if next := ports[1].put("new"); floor <= old || next != floor+1 {
			t.Fatalf("revision %d follows the floor %d, after revision %d", next, floor, old)
		}
		fresh("new")
		for _, p := range ports {
			p.await(c, func(r int64) bool { return r > floor })
			p.watch(old + 1)(compactedAt(floor))
			p.reads(old, "compacted")
		}
	}
	before := token(t, c)
	c.MustCLI(t, "keyspace", "set", "_leases", "--protect=false")
	c.MustCLI(t, "keyspace", "drop", "_leases", "--yes")
	if after := token(t, c); after <= before {
		t.Errorf("token %d follows %d", after, before)
	}
}

func TestRestoreReusesNoRevision(t *testing.T) {
	t.Parallel()
	c, dir := cluster.New(t, 3), t.TempDir()
	ports := startWithPorts(t, c)
	first := ports[0].put("one")
	saved := ports[1].put("two")
	c.MustCLI(t, "backup", filepath.Join(dir, "first"))
	ports[2].put("lost")
	lost, lostToken := ports[0].put("lost"), token(t, c)

	// Each round restores one keyspace into the running cluster, while watchers already wait.
	restore := func(backup string) (jump int64) {
		drop(t, c, ports)
		var early []func(string)
		for _, p := range ports {
			early = append(early, p.watch(p.floor(lost+1)+1))
		}
		c.MustCLI(t, "restore", filepath.Join(dir, backup), "--keyspace", "etcd")
		jump = arrived(c, ports)
		next := token(t, c)
		if jump <= lost || next <= lostToken+1000 {
			t.Fatalf("revision %d follows %d, and token %d follows %d", jump, lost, next, lostToken)
		}
		lostToken = next
		for i, p := range ports {
			early[i](compactedAt(jump))
			p.watch(lost + 1)(compactedAt(jump))
			p.reads(lost, "compacted")
			p.reads(first, "one")
		}
		return jump
	}
	restore("first")
	lost = ports[1].put("lost")
	jump := restore("first")
	if next := ports[2].put("three"); next != jump+1 {
		t.Errorf("revision %d follows the jump to %d", next, jump)
	}
	history := func() {
		for _, p := range ports {
			p.await(c, func(r int64) bool { return r > jump })
			p.reads(saved, "two")
			p.reads(saved+1, "compacted")
			p.reads(jump-1, "compacted")
			p.reads(jump, "two")
			p.watch(first)("one two three")
			p.watch(saved + 1)("three")
			p.watch(saved + 2)(compactedAt(jump))
			p.watch(jump - 1)(compactedAt(jump))
			p.watch(jump)("three")
		}
	}
	history()

	// A backup of the restored keyspace has the gap, and so has a restarted cluster.
	c.MustCLI(t, "backup", filepath.Join(dir, "second"))
	lost = ports[0].put("lost")
	restore("second")
	c.KillAll(t)
	c.Restart(t)
	history()
	c.Check(t)
}

func TestEtcdSnapshotsAndJumps(t *testing.T) {
	t.Parallel()
	c, dir := cluster.New(t, 3), t.TempDir()
	ports := startWithPorts(t, c)
	plain, jumped := filepath.Join(dir, "plain.db"), filepath.Join(dir, "jumped.db")
	ports[0].put("one")
	saved := ports[0].put("two")
	ports[1].save(plain)
	imported := func(args ...string) int64 {
		drop(t, c, ports)
		c.MustCLI(t, append([]string{"import", "--keyspace", "etcd", "--etcd-snapshot"}, args...)...)
		return arrived(c, ports)
	}
	if r := imported(plain); r != saved {
		t.Errorf("a migration is at revision %d, want %d", r, saved)
	}
	jump := imported(plain, "--revisions", "jump")
	ports[1].reads(saved, "two")
	ports[1].reads(saved+5, "compacted")

	ports[2].save(jumped)
	file, err := snapshot.Open(jumped)
	must(t, err)
	if must(t, file.Close()); int64(file.Compacted) != jump {
		t.Errorf("the snapshot is compacted at %d, not at the jump to %d", file.Compacted, jump)
	}
	if r := imported(jumped); r != jump {
		t.Errorf("the snapshot of a keyspace at revision %d comes back at %d", jump, r)
	}
	ports[1].reads(saved+5, "compacted")
	ports[1].reads(jump, "two")

	next := imported(plain, "--revisions", "compact")
	ports[2].watch(saved)(compactedAt(next))
	ports[2].reads(next, "two")
	for _, args := range [][]string{{"restore", dir, "--revisions", "same"}, {"import", "--jsonl", plain, "--revisions", "jump"}} {
		if r := c.CLI(t, args...); r.Code != 2 || !strings.Contains(r.Stderr, "--revisions") {
			t.Error(r)
		}
	}
}

// The survivor of a restored cluster has jumped, and has no version at or above its revision.
func TestRecoveryAfterRestore(t *testing.T) {
	t.Parallel()
	c, dir := cluster.New(t, 3), filepath.Join(t.TempDir(), "backup")
	ports := startWithPorts(t, c)
	ports[0].put("one")
	c.MustCLI(t, "backup", dir)
	drop(t, c, ports)
	c.MustCLI(t, "restore", dir)
	jump, lostToken := arrived(c, ports), token(t, c)
	c.WaitHealthy(t)
	status, err := c.Status(t)
	must(t, err)
	c.Nodes[0].Kill(t)
	lost := ports[1].put("lost")
	c.KillAll(t)

	r := cluster.Run(t, nil, c.Binaries.KVD, "recover", "--data", c.Nodes[0].Data, "--confirm", status.ClusterID)
	if r.Code != 0 || !strings.Contains(r.Stdout, fmt.Sprint("revision ", jump)) || strings.Contains(r.Stdout, "ahead of the clock") {
		t.Fatal(r)
	}
	c.Nodes[0].Restart(t)
	recovered := ports[0].await(c, func(r int64) bool { return r > lost })
	ports[0].reads(lost, "compacted")
	ports[0].reads(recovered, "one")
	ports[0].watch(lost + 1)(compactedAt(recovered))
	if next := ports[0].put("two"); next != recovered+1 || token(t, c) <= lostToken {
		t.Errorf("revision %d follows the jump to %d, or the token is not above %d", next, recovered, lostToken)
	}
}
