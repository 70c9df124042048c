package takeover

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/server"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

const firstSegment = "member/wal/0000000000000000-0000000000000000.wal"

// unpack copies a data directory out of testdata/members.zip. The directories were written by real
// etcd, and only the preallocated ends of their files were cut off:
//   - a, b and c form a cluster of etcd 3.7.3 with the user root, a lease with the key "leased", and
//     a compaction at revision 3. c was stopped before the put of k at revision 6.
//   - crashed is a single member of 3.7.3 that was killed right after a put.
//   - old is a single member of 3.4.16 whose only write is the grant of a lease.
func unpack(t testing.TB, name string) Options {
	t.Helper()
	archive, err := zip.OpenReader("testdata/members.zip")
	noError(t, err)
	defer archive.Close()
	files, err := fs.Sub(archive, name)
	noError(t, err)
	dir := t.TempDir()
	noError(t, os.CopyFS(dir, files))
	noError(t, os.Mkdir(filepath.Join(dir, "kvd"), 0o700))
	return Options{DataDir: dir, StoreDir: filepath.Join(dir, "kvd"), Keyspace: "etcd"}
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

func open(t *testing.T, o Options) *Move {
	t.Helper()
	m, err := Open(t.Context(), o, host.InCluster(o.StoreDir))
	noError(t, err)
	t.Cleanup(m.close)
	return m
}

func TestAgree(t *testing.T) {
	a, b, c := open(t, unpack(t, "a")), open(t, unpack(t, "b")), open(t, unpack(t, "c"))
	crashed, old := open(t, unpack(t, "crashed")), open(t, unpack(t, "old"))
	if own, others := c.PeerURLs(); len(own) != 1 || !strings.HasSuffix(own[0], "3") || len(others) != 2 {
		t.Errorf("c is %v, and the others are %v", own, others)
	}
	importers := 0
	for _, m := range []*Move{a, b, c} {
		wantError(t, m.Agree([][]byte{nil, c.Offer()}, true), "did not import it")
		noError(t, m.Agree([][]byte{c.Offer(), a.Offer(), b.Offer()}, false))
		if d := m.decision; d.Revision != 6 || d.Importer == "c" || d.Importer != a.decision.Importer {
			t.Errorf("%s decided %+v", m.member.Name, d)
		} else if d.Imports {
			importers++
		}
	}
	if importers != 1 {
		t.Errorf("%d members import", importers)
	}
	noError(t, old.Agree([][]byte{old.Offer()}, false))
	wantError(t, crashed.Agree([][]byte{crashed.Offer()}, false), "may lack acknowledged writes")
	wantError(t, a.Agree([][]byte{a.Offer(), b.Offer(), nil}, false), "without etcd's data directory")
	wantError(t, a.Agree([][]byte{a.Offer(), b.Offer(), old.Offer()}, false), "check the members' data directories")
	wantError(t, a.Agree([][]byte{a.Offer(), b.Offer(), b.Offer()}, false), "kvd was started for")
	wantError(t, a.Agree([][]byte{nil, old.Offer()}, true), "did not import it")

	diverged := b.member.offer
	diverged.Applied, diverged.Revision = a.member.Applied, diverged.Revision-1
	_, err := choose(a.member.offer, []offer{a.member.offer, diverged, c.member.offer})
	wantError(t, err, "members disagree")

	restored := c.member.offer
	restored.Term = restoredTerm
	_, err = choose(a.member.offer, []offer{a.member.offer, b.member.offer, restored})
	wantError(t, err, "restore the snapshot on every member")
}

func TestRetire(t *testing.T) {
	for name, before := range map[string]func(o Options) error{
		"untouched":            func(Options) error { return nil },
		"interrupted":          func(o Options) error { return os.Rename(o.database(), o.formerDatabase()) },
		"only the log is left": func(o Options) error { return os.RemoveAll(filepath.Dir(o.database())) },
	} {
		t.Run(name, func(t *testing.T) {
			o := unpack(t, "old")
			m := open(t, o)
			noError(t, m.Agree([][]byte{m.Offer()}, false))
			m.decision.Done = true
			noError(t, m.write(m.decision))
			m.close()
			noError(t, before(o))
			for range 2 {
				m, err := Open(t.Context(), o, true)
				noError(t, err)
				if noError(t, m.Retire()); !o.hasNotice() {
					t.Fatal("etcd could start on its old files")
				}
			}

			// A second restore of the same snapshot is not mistaken for the imported database.
			again := unpack(t, "old")
			again.StoreDir = o.StoreDir
			_, err := Open(t.Context(), again, true)
			wantError(t, err, "a snapshot was restored")

			// Without its store, the member may join a cluster, but not found an empty one.
			m = open(t, o)
			wantError(t, m.Agree([][]byte{nil}, false), "put the store back")
			noError(t, m.Agree([][]byte{nil}, true))
		})
	}
}

func TestPositions(t *testing.T) {
	for name, x := range map[string]struct {
		exact    bool
		log      raftLog
		complete bool
	}{
		"stopped":                           {true, raftLog{closed: true, commit: 10, lastWrite: 10}, true},
		"stopped with a write in flight":    {true, raftLog{closed: true, commit: 10, lastWrite: 11}, true},
		"killed while it closed its files":  {true, raftLog{closed: true, commit: 11, lastWrite: 11}, false},
		"crashed while idle":                {true, raftLog{commit: 9, lastWrite: 10}, true},
		"crashed before it synced a commit": {true, raftLog{commit: 10, lastWrite: 11}, false},
		"3.4 stopped":                       {false, raftLog{closed: true, commit: 12, lastWrite: 12}, true},
		"3.4 crashed":                       {false, raftLog{commit: 12, lastWrite: 12}, false},
	} {
		if applied, acknowledged := positions(10, x.exact, &x.log); applied >= acknowledged != x.complete {
			t.Errorf("%s: applied %d, acknowledged up to %d", name, applied, acknowledged)
		}
	}
}

func TestOpenRefuses(t *testing.T) {
	for want, spoil := range map[string]func(o *Options) error{
		"cannot read etcd's database": func(o *Options) error { return os.Remove(o.database()) },
		"not an etcd snapshot file":   func(o *Options) error { return os.Truncate(o.database(), 0) },
		"no log of an etcd member":    func(o *Options) error { o.WALDir = t.TempDir(); return nil },
		"damaged or incomplete":       func(o *Options) error { return os.Truncate(filepath.Join(o.DataDir, firstSegment), 501) },
		"etcd is still running": func(o *Options) error {
			f, err := os.Open(o.database())
			t.Cleanup(func() { _ = f.Close() })
			return errors.Join(err, unix.Flock(int(f.Fd()), unix.LOCK_EX))
		},
	} {
		o := unpack(t, "a")
		noError(t, spoil(&o))
		_, err := Open(t.Context(), o, false)
		wantError(t, err, want)
	}
	_, err := Open(t.Context(), unpack(t, "a"), true)
	wantError(t, err, "was not made from the etcd data")
	_, err = host.Open(host.Options{Data: unpack(t, "a").DataDir, Listen: "127.0.0.1:0"})
	wantError(t, err, "is a data directory of etcd")
	if m, err := Open(t.Context(), Options{DataDir: t.TempDir(), StoreDir: t.TempDir()}, true); m != nil || err != nil {
		t.Errorf("without etcd's data: %v, %v", m, err)
	}
}

// TestUnlistedMember checks that a member whose log may hold the only copy of a write is not
// advised to delete it.
func TestUnlistedMember(t *testing.T) {
	for name, want := range map[string]string{"crashed": "may lack acknowledged writes", "a": "if it was removed"} {
		o := unpack(t, name)
		db, err := bbolt.Open(o.database(), 0o600, nil)
		noError(t, err)
		noError(t, db.Update(func(tx *bbolt.Tx) error { return tx.DeleteBucket([]byte("members")) }))
		noError(t, db.Close())
		_, err = Open(t.Context(), o, false)
		wantError(t, err, want)
	}
}

// TestUnlistedFounders crashes a member whose database has only the first of its founders, itself.
// It must not be taken for a cluster of one.
func TestUnlistedFounders(t *testing.T) {
	o := unpack(t, "a")
	m := open(t, o)
	own := fmt.Sprintf("%x", m.member.Member)
	m.close()
	db, err := bbolt.Open(o.database(), 0o600, nil)
	noError(t, err)
	noError(t, db.Update(func(tx *bbolt.Tx) error {
		record := slices.Clone(tx.Bucket([]byte("members")).Get([]byte(own)))
		noError(t, tx.DeleteBucket([]byte("members")))
		members, err := tx.CreateBucket([]byte("members"))
		noError(t, err)
		noError(t, members.Put([]byte(own), record))
		return tx.Bucket([]byte("meta")).Put([]byte("consistent_index"), binary.BigEndian.AppendUint64(nil, 1))
	}))
	noError(t, db.Close())
	noError(t, os.WriteFile(filepath.Join(o.walDir(), "0.tmp"), nil, 0o600))
	_, err = Open(t.Context(), o, false)
	wantError(t, err, "may lack acknowledged writes")

	// A running etcd 3.4 has such files after a founder is removed, until a key is written.
	running, err := os.Open(o.database())
	noError(t, err)
	defer running.Close()
	noError(t, unix.Flock(int(running.Fd()), unix.LOCK_EX))
	var s Survey
	s.Inspect(t.Context(), o, false)
	if !s.Running || len(s.Obstacles) > 0 {
		t.Errorf("the dry run of a running member found %+v", s)
	}
}

// node is a running node that takes over a member.
type node struct {
	move    *Move
	host    *host.Host
	clients *server.Server
	stop    func()
}

// startNodes starts one node on each directory, and waits until they have formed a cluster.
func startNodes(ctx context.Context, t *testing.T, addresses []string, dirs []Options) []*node {
	t.Helper()
	nodes := make([]*node, len(dirs))
	var started sync.WaitGroup
	for i, dir := range dirs {
		n := &node{move: open(t, dir)}
		o := host.Options{
			Data: dir.StoreDir, Listen: addresses[i], Join: addresses, Founding: n.move,
			Storage: host.Storage{MemTableBytes: 8 << 20, LogSegmentBytes: 4 << 20, ReserveBytes: 1 << 20},
		}
		o.Admin = server.AdminDialer{Certs: o.Network.Dialer()}.Ask
		o.Services = func(r grpc.ServiceRegistrar, h *host.Host) mux.Protocols {
			n.host, n.clients = h, server.Register(r, h, server.Options{})
			return n.clients.Protocols()
		}
		h, err := host.Open(o)
		noError(t, err)
		n.stop = sync.OnceFunc(func() {
			if n.clients != nil {
				_ = n.clients.Close() // it never fails
			}
			n.move.close()
			noError(t, h.Close())
		})
		t.Cleanup(n.stop)
		started.Go(func() {
			if err := h.Start(ctx); err != nil {
				t.Error(err)
			}
		})
		nodes[i] = n
	}
	if started.Wait(); t.Failed() {
		t.FailNow()
	}
	return nodes
}

// TestMoveSurvivesARestart stops all nodes after the first page of the import.
func TestMoveSurvivesARestart(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts three nodes twice")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	addresses, err := child.FreeAddresses(3)
	noError(t, err)
	dirs := []Options{unpack(t, "c"), unpack(t, "a"), unpack(t, "b")}
	nodes := startNodes(ctx, t, addresses, dirs)
	k := &keyspace{router: nodes[0].clients.Router(), name: "etcd", log: hclog.NewNullLogger()}
	for failed := (&kv.Error{Kind: kv.Unavailable}); failed != nil; {
		if permanent := k.pause(ctx, failed); permanent != nil {
			t.Fatal(permanent, failed)
		}
		if failed = k.create(ctx, nil); failed == nil {
			_, failed = k.router.Revisioned(ctx, k.Keyspace, &kv.RevisionedRequest{Import: &kv.Import{ID: nodes[0].move.decision.Cluster, First: true}})
		}
	}
	waiting, stopWaiting := context.WithTimeout(ctx, 300*time.Millisecond)
	defer stopWaiting()
	if nodes[0].move.Finish(waiting, nodes[0].clients, k.log) == nil {
		t.Fatal("a node may serve an incomplete keyspace")
	}
	for _, n := range nodes {
		n.stop()
	}

	nodes = startNodes(ctx, t, addresses, dirs)
	var finished sync.WaitGroup
	for _, n := range nodes {
		finished.Go(func() {
			if err := n.move.Finish(ctx, n.clients, k.log); err != nil {
				t.Error(err)
			}
			if users := n.host.Guard().Etcd(k.ID); users == nil || !users.Auth.Enabled {
				t.Error("a node may serve before it enforces the users")
			}
		})
	}
	finished.Wait()
	r := nodes[0].clients.Router()
	a, failed := r.Revisioned(ctx, k.Keyspace, &kv.RevisionedRequest{Range: &kv.Range{Keys: kv.Keys{Key: k.FullKey([]byte("a")), End: k.FullKey([]byte("z"))}}})
	if failed != nil {
		t.Fatal(failed)
	}
	if rows := a.Revisioned.Result.Rows; a.Revisioned.Revision != 6 || len(rows) != 2 || string(rows[0].Value) != "2" || rows[1].Lease == 0 {
		t.Errorf("revision %d has %+v", a.Revisioned.Revision, rows)
	}
	p, failed := r.Admin(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{}})
	if failed != nil {
		t.Fatal(failed)
	}
	if auth := p.Policy.Policy.EtcdAuth(k.ID).Auth; !auth.Enabled || len(auth.Users) != 1 {
		t.Errorf("the keyspace has the users %+v", auth)
	}

	// A finished move needs neither a cluster nor etcd's files, but notices other files.
	noError(t, open(t, dirs[0]).Finish(ctx, nil, nil))
	noError(t, os.Rename(dirs[0].database(), dirs[1].database()))
	noError(t, os.RemoveAll(dirs[0].memberDir()))
	noError(t, open(t, dirs[0]).Finish(ctx, nil, nil))
	_, err = Open(ctx, dirs[1], true)
	wantError(t, err, "etcd has run since")
}

func TestEveryDamagedByteOfTheLogIsNoticed(t *testing.T) {
	segment, err := os.ReadFile(filepath.Join(unpack(t, "crashed").DataDir, firstSegment))
	noError(t, err)
	var want raftLog
	noError(t, want.readSegment(bytes.NewReader(segment), int64(len(segment))))
	for i := range segment {
		damaged := bytes.Clone(segment)
		damaged[i] ^= 0x40
		var got raftLog
		if got.readSegment(bytes.NewReader(damaged), int64(len(damaged))) == nil && !reflect.DeepEqual(got, want) {
			t.Errorf("with byte %d damaged, the log reads as %+v, not %+v", i, got, want)
		}
	}
}

func FuzzReadSegment(f *testing.F) {
	segment, err := os.ReadFile(filepath.Join(unpack(f, "old").DataDir, firstSegment))
	noError(f, err)
	f.Add(segment)
	f.Fuzz(func(t *testing.T, b []byte) {
		if err := new(raftLog).readSegment(bytes.NewReader(b), int64(len(b))); err != nil && !errors.Is(err, errRecord) {
			t.Error(err)
		}
	})
}
