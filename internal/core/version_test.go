package core

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// upgrading is a cluster whose nodes are restarted with other releases.
type upgrading struct {
	*fakeCluster
	programs map[kv.NodeID]kv.Version
	marked   map[kv.NodeID]kv.Version
	held     map[kv.NodeID]bool // programs has the limit of these nodes
	markable bool               // the nodes mark their stores when told to
}

func newUpgrading(t *testing.T) *upgrading {
	u := &upgrading{fakeCluster: newFakeCluster(t, Options{Self: 1, DeadAfter: 20 * time.Second}), markable: true}
	u.programs, u.marked = map[kv.NodeID]kv.Version{}, map[kv.NodeID]kv.Version{}
	u.held = map[kv.NodeID]bool{}
	u.found(3, 3, func(int) string { return "" })
	u.live(10 * time.Second)
	return u
}

// live advances time. After each report, a node sends its VersionReport if it supports a newer
// version than the cluster's.
func (u *upgrading) live(d time.Duration) {
	for end := u.now.Add(d); u.now < end; {
		u.run(500 * time.Millisecond)
		for n, supported := range u.programs {
			if !u.nodes[n].alive || supported <= u.m.Version() && !u.held[n] {
				continue
			}
			u.m.ReportVersions(n, VersionReport{Supported: supported, Marked: u.marked[n], Held: u.held[n]})
			if mark := u.advanced[n].Mark; u.markable && mark != 0 {
				u.marked[n] = mark
			}
		}
	}
}

func (u *upgrading) want(marked int, version kv.Version, when string) {
	u.t.Helper()
	if len(u.marked) != marked || u.m.Version() != version {
		u.t.Errorf("%s: %d stores are marked, the cluster is at version %d, want %d and %d", when, len(u.marked), u.m.Version(), marked, version)
	}
}

func TestVersionRisesOnceAllNodesSpeakIt(t *testing.T) {
	u := newUpgrading(t)
	u.want(0, kv.VersionFloor, "with old programs")
	u.programs[1], u.programs[2] = kv.VersionNewest, kv.VersionNewest
	u.live(30 * time.Second)
	u.want(0, kv.VersionFloor, "with one old program")
	if s := u.m.status().Upgrade; !strings.Contains(s, "supports it: 3;") {
		t.Errorf("the operator is told %q", s)
	}
	u.programs[3] = kv.VersionNewest
	u.markable = false
	u.live(10 * time.Second)
	u.want(0, kv.VersionFloor, "while no store can be marked")
	u.markable = true
	u.live(10 * time.Second)
	u.want(3, kv.VersionNewest, "with new programs")
	if s := u.m.status().Upgrade; s != "" {
		t.Errorf("in the end the operator is told %q", s)
	}
	again := loaded(t, u.opts, u, u.keys)
	if again.Version() != kv.VersionNewest {
		t.Errorf("read back, the version is %d", again.Version())
	}
}

// TestRevisionedKeyspaces checks that a revisioned keyspace has one partition and no retention.
func TestRevisionedKeyspaces(t *testing.T) {
	u := newUpgrading(t)
	ask := func(q *kv.AdminRequest) error {
		id := u.admin(q)
		u.live(time.Second)
		if err := u.replies[id].err; err != nil {
			return err
		}
		return nil
	}
	create := func(q kv.CreateKeyspace) error {
		q.Scheme = kv.SchemeRevisioned
		return ask(&kv.AdminRequest{CreateKeyspace: &q})
	}
	for _, bad := range []kv.CreateKeyspace{{Name: "a", Partitions: 2}, {Name: "a", SplitAt: [][]byte{[]byte("m")}}, {Name: "a", Retention: time.Hour}} {
		if err := create(bad); kv.KindOf(err) != kv.Invalid {
			t.Errorf("creating %+v returned %v, want it refused", bad, err)
		}
	}
	if err := create(kv.CreateKeyspace{Name: "a"}); err != nil {
		t.Fatal(err)
	}
	if k, _ := u.m.Keyspace("a"); k.Scheme != kv.SchemeRevisioned || k.Partitions != 1 {
		t.Errorf("the keyspace is %+v, want it revisioned, with one partition", k)
	}
	if err := create(kv.CreateKeyspace{Name: kv.KeyspaceLeases}); err != nil {
		t.Errorf("that of leases: %v", err)
	}
	if err := create(kv.CreateKeyspace{Name: "_other"}); kv.KindOf(err) != kv.Invalid {
		t.Errorf("another name that no user can choose: %v", err)
	}
	if err := ask(&kv.AdminRequest{SetKeyspace: &kv.SetKeyspace{Name: "a", Retention: time.Hour}}); kv.KindOf(err) != kv.Invalid {
		t.Errorf("it got a retention: %v", err)
	}
	if err := ask(&kv.AdminRequest{SetKeyspace: &kv.SetKeyspace{Name: "a"}}); err != nil {
		t.Errorf("the default of all: %v", err)
	}
}

// TestOwnKeyspaces checks that the internal keyspaces have reserved names.
func TestOwnKeyspaces(t *testing.T) {
	u := newUpgrading(t)
	create := func(name string, s kv.Scheme) *kv.Error {
		id := u.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: name, Scheme: s, Partitions: 1}})
		u.live(time.Second)
		return u.replies[id].err
	}
	if err := create(kv.KeyspaceExpiry, kv.SchemeHash); err == nil || err.Kind != kv.Invalid {
		t.Errorf("of another scheme: %v", err)
	}
	if err := create(kv.KeyspaceExpiry, kv.SchemeRange); err != nil {
		t.Fatal(err)
	}
	if k, _ := u.m.Keyspace(kv.KeyspaceExpiry); !k.Own() {
		t.Errorf("%+v is not one of kvd's own", k)
	}
}

func TestStatusShowsTheConversion(t *testing.T) {
	u := newUpgrading(t)
	u.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: kv.KeyspaceExpiry, Scheme: kv.SchemeRange, Partitions: 1}})
	u.live(time.Second)
	u.install(kv.VersionNewest, 1, 2, 3)
	u.live(30 * time.Second)
	u.want(3, kv.VersionNewest, "with new programs")
	u.says(kv.RollbackImpossible, "converting the TTLs")

	index, _ := u.m.state.expiryIndex()
	(&endExpiryIndex{sealKeyspace{dropKeyspace{Keyspace: index.ID}}, 1}).apply(u.m.state)
	if s := u.m.status().Upgrade; s != "" {
		t.Errorf("after the conversion the operator is told %q", s)
	}
}

// TestOldCoreRisesToTheFloorAtOnce checks that the raise is a leader's first command, and waits for no
// node (rule V11).
func TestOldCoreRisesToTheFloorAtOnce(t *testing.T) {
	u := newUpgrading(t)
	u.m.state.version = kv.VersionOldest
	u.nodes[3].alive = false
	u.elect()
	if raise := encodeCommand(proposed{command: &raiseVersion{Version: kv.VersionFloor}}); !bytes.Equal(u.queue[0], raise) {
		t.Errorf("the first command is %x, want %x", u.queue[0], raise)
	}
	u.queue = nil // the proposal is dropped
	u.live(5 * time.Second)
	u.want(0, kv.VersionFloor, "while a node is down")
}

func TestVersionWaitsForNodesThatMayComeBackOld(t *testing.T) {
	u := newUpgrading(t)
	for n := range u.nodes {
		u.programs[n] = kv.VersionNewest
	}
	u.live(time.Second)
	delete(u.programs, 3) // node 3 rolls back before the others could mark their stores
	u.live(10 * time.Second)
	u.want(0, kv.VersionFloor, "after one node went back")
	u.nodes[3].alive = false
	u.live(10 * time.Second)
	u.want(0, kv.VersionFloor, "while one node is down")
	u.live(20 * time.Second)
	u.want(2, kv.VersionNewest, "when it counts as dead")
}

func TestUnknownCommandsNeedANewerProgram(t *testing.T) {
	for name, cmd := range map[string][]byte{
		"kind":    {200, 0},
		"version": encodeCommand(proposed{command: &raiseVersion{Version: kv.VersionNewest + 1}}),
	} {
		_, err := New(Options{}, &nobody{}).Apply(1, 1, PackCommands([][]byte{cmd}))
		if kv.KindOf(err) != kv.TooNew || !strings.Contains(err.Error(), "start the newer binary") {
			t.Errorf("an unknown %s returned %v, want an error that asks for the newer binary", name, err)
		}
	}
	err := New(Options{}, &nobody{}).Load(func(yield func(string, []byte) bool) { yield("watch/1", nil) })
	if kv.KindOf(err) != kv.TooNew {
		t.Errorf("an unknown system key: %v", err)
	}
}

// TestNewClustersBeginWithTheNewestVersion checks that a new cluster does not wait before it raises
// its version, because a new store needs no rollback.
func TestNewClustersBeginWithTheNewestVersion(t *testing.T) {
	u := newUpgrading(t)
	u.m.lead.versions.founding = true // as on the leader that founded the cluster
	for n := range u.nodes {
		u.programs[n] = kv.VersionNewest
		u.m.lead.nodes.node(n).versions = nodeVersions{}
	}
	u.live(Options{}.withDefaults().SuspectAfter)
	u.want(3, kv.VersionNewest, "soon after the beginning")
}
