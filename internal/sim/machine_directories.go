package sim

import (
	"errors"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/recovery"
	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// directory is a data directory, which can be copied, recovered, and moved between machines.
type directory struct {
	name          string
	log           *wal.MemFS
	engine        *mvcc.MemFS
	store         lifecycle.Store // the zero value until a server has opened the directory
	witnessFile   []byte
	recoveredFrom uint64 // the cluster in its recovery plan, or 0
	snapshot      string // the etcd snapshot that was restored into it, or ""

	host   *host // the server that runs on it, or nil
	exit   error // of the last server that has exited by itself
	gaveUp bool  // it has given up its replicas (rule L96)

	// The remaining fields tell the checks what the manual promises.
	copied bool // it is a copy or has one, so leaders may find that it lacks entries
	stale  bool // another copy is newer, so it may give up its replicas
	intact bool // its server must not exit
	apart  bool // it may acknowledge writes that its cluster does not get
}

func newDirectory(name string) *directory {
	return &directory{name: name, log: wal.NewMemFS(), engine: mvcc.NewMemFS()}
}

func (d *directory) String() string { return fmt.Sprintf("%s (%v)", d.name, &d.store) }

// copy returns a snapshot of the directory, as a power loss would leave it.
func (d *directory) copy(w *World) *directory {
	w.hist.counts["directory copied"]++
	d.copied = true
	c := &directory{
		name: fmt.Sprintf("%s@%.1f", d.name, float64(w.now)/1e9), log: d.log.Clone(), engine: mvcc.CrashClone(d.engine),
		store: d.store, witnessFile: d.witnessFile, recoveredFrom: d.recoveredFrom,
		snapshot: d.snapshot, copied: true, stale: true,
	}
	c.log.Crash(w.rng, wal.CrashLose)
	return c
}

// exchange crashes the machine, and restarts it on another directory after d.
func (m *machine) exchange(dir *directory, d ns) {
	m.crash(d)
	m.service.dir = dir
}

func (d *directory) loadWitness(w *World) witness.State {
	if d.witnessFile == nil || !d.store.Formatted {
		return witness.State{}
	}
	state, err := witness.Decode(d.witnessFile)
	if err != nil {
		w.violate("codec", "", "the witness file of %v cannot be decoded: %v", d, err)
	}
	return state
}

// setStore replaces the store file. Other nodes rely on a member's identity, so it never changes.
func (d *directory) setStore(w *World, next lifecycle.Store) {
	old := d.store
	d.store = next
	if old.Cluster == next.Cluster && old.Node == next.Node {
		return
	}
	w.trace.note(73, next.Cluster, uint64(next.Node))
	w.trace.line("%s becomes node %d of cluster %016x, which has %d founders", d.name, next.Node, next.Cluster, len(next.Founders))
	if old.IsMember() {
		w.violate("members keep their identity", "", "%s was %v, and is now node %d of cluster %016x",
			d.name, &old, next.Node, next.Cluster)
	}
}

// giveUp records that the directory is about to give up its replicas.
func (d *directory) giveUp(w *World) {
	w.hist.counts["rollback witnessed"]++
	d.gaveUp = true
	if !d.stale {
		w.violate("intact directories are accepted", "", "%v is taken for an old copy", d)
	}
}

// restoredData implements lifecycle.Founding for an etcd member that was restored from a snapshot.
type restoredData struct{ dir *directory }

func (r restoredData) Offer() []byte                       { return []byte(r.dir.snapshot) }
func (r restoredData) AgreeToRestore(lifecycle.Task) error { return nil }

func (r restoredData) Restored(offers [][]byte) (same int) {
	for _, o := range offers {
		if string(o) == r.dir.snapshot {
			same++
		}
	}
	return same
}

func (r restoredData) Agree(_ lifecycle.Task, offers [][]byte, formed bool) error {
	if formed || r.Restored(offers) < len(offers) {
		return kv.Errorf(kv.Denied, "the other members have not imported this snapshot")
	}
	return nil
}

// recoverDirectories does the work of kvd recover on stopped directories.
func recoverDirectories(w *World, survivors []*directory) error {
	var stores []*recovery.Description
	for _, d := range survivors {
		store, err := d.describe(w)
		if err != nil {
			return err
		}
		stores = append(stores, store)
	}
	plan, err := recovery.Make(stores, 0)
	if err != nil {
		return err
	}
	for _, d := range survivors {
		if err := d.apply(w, plan); err != nil {
			return err
		}
	}
	return nil
}

// wallTimestamp returns the time on a correct wall clock.
func (w *World) wallTimestamp() kv.Timestamp { return kv.MakeTimestamp(epochMillis+w.now/ms, 0) }

func (d *directory) describe(w *World) (*recovery.Description, error) {
	s, state := &d.store, d.loadWitness(w)
	store := &recovery.Description{
		Cluster: s.Cluster, Incarnation: s.Incarnation, Version: s.Version(), Clock: w.wallTimestamp(), Peers: s.Peers,
		Node: kv.NodeInfo{ID: s.Node, Address: s.Address, Nonce: s.Nonce},
	}
	if i := slices.IndexFunc(s.Peers, func(n kv.NodeInfo) bool { return n.ID == s.Node }); i >= 0 {
		store.Node.Address = s.Peers[i].Address
		store.Node.Locality = s.Peers[i].Locality
	}
	scratch := directory{log: d.log.Clone(), engine: mvcc.CrashClone(d.engine), store: d.store}
	return store, scratch.openStopped(&state, func(stopped *node.Stopped) error {
		state.Begin(1, stopped.Log.Stats().Durable)
		if state.Contradiction != "" {
			state = witness.State{Own: state.Own}
		}
		store.Histories = state.Testimony()
		return stopped.Describe(store)
	})
}

func (d *directory) apply(w *World, plan *recovery.Plan) error {
	state := d.loadWitness(w)
	if survivor, _ := plan.Survivor(d.store.Node); survivor.OldCopy {
		state.RolledBack = true
	}
	err := d.openStopped(&state, func(stopped *node.Stopped) error { return stopped.Recover(plan, w.wallTimestamp()) })
	s := &d.store
	s.Cluster = plan.Core.Cluster
	s.Founders = nil
	s.Peers = plan.Core.Nodes
	s.Incarnation++
	d.witnessFile = (&witness.State{Outdated: state.Outdated}).Encode()
	d.recoveredFrom = plan.Cluster
	w.trace.line("%v was recovered from cluster %016x", d, plan.Cluster)
	return err
}

// openStopped opens the log and the engine without a node. If the directory was rolled back or
// contradicts its cluster, it lists all replicas in state.Outdated.
func (d *directory) openStopped(state *witness.State, use func(*node.Stopped) error) error {
	log, groups, err := wal.Open(wal.Options{
		FS: d.log, Dir: logDir, StoreID: d.store.StoreID, SegmentBytes: segmentBytes,
	})
	if err != nil {
		return err
	}
	engine, err := mvcc.Open(mvcc.Options{
		Dir: stateDir, FS: d.engine, CacheBytes: cacheBytes, MemTableBytes: memTable, Deterministic: true,
	})
	if err != nil {
		return err
	}
	boot := node.Boot{Log: groups}
	if boot.Replicas, err = engine.Replicas(); err == nil {
		if state.RolledBack || state.Contradiction != "" {
			state.Outdated = boot.Held()
		}
		stopped := &node.Stopped{Node: d.store.Node, Log: log, Groups: groups, Engine: engine}
		stopped.SetOutdated(state.Outdated)
		err = use(stopped)
	}
	return errors.Join(err, engine.Abandon(), log.Close())
}
