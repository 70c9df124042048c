package host

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/recovery"
	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/internal/resource/sizing"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// A recovery plan is stored as recoveringName while it is being applied, which prevents the node
// from starting. Afterwards it is renamed to recoveredName, as a record of the data that may have
// been lost.
const (
	recoveringName = "recovering.plan"
	recoveredName  = "recovered.plan"
)

// refuseRecovering returns an error if a recovery plan has been only partly applied to the
// directory.
func refuseRecovering(d *datadir.Dir) error {
	if _, err := os.Stat(d.File(recoveringName)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return kv.Errorf(kv.Denied,
		"the recovery of the data directory %s was interrupted; run the same kvd recover command again (its plan is in %s)",
		d.Path(), d.File(recoveringName))
}

// formerCluster returns the cluster that a directory belonged to before its last recovery, or 0. The
// plan is only a record, so a node also starts without it.
func formerCluster(d *datadir.Dir) uint64 {
	b, err := os.ReadFile(d.File(recoveredName))
	if err != nil {
		return 0
	}
	plan, err := recovery.DecodePlan(b)
	if err != nil {
		return 0
	}
	return plan.Cluster
}

// Survivor is the data directory of a stopped node, locked for recovery. Call Describe to gather
// the input for a plan, then Check, Begin and Apply to execute the plan.
type Survivor struct{ dir *datadir.Dir }

// OpenSurvivor locks an existing data directory. Unlike Open, it never creates one.
func OpenSurvivor(path string) (*Survivor, error) {
	if _, err := os.Stat(filepath.Join(path, datadir.StoreName)); err != nil {
		return nil, kv.Errorf(kv.Invalid,
			"%s is not a kvd data directory (%v); specify the directory that the node used as --data", path, err)
	}
	d, err := datadir.Open(datadir.Options{Path: path})
	if err != nil {
		return nil, err
	}
	if st := d.Current(); !st.IsMember() || !st.Formatted {
		d.Close()
		return nil, kv.Errorf(kv.Invalid,
			"the data directory %s has never been part of a cluster; leave it out of the recovery", path)
	}
	dial.Recall(path) // for CheckLost
	return &Survivor{d}, nil
}

// Close releases the lock on the directory.
func (s *Survivor) Close() { s.dir.Close() }

// Store returns the contents of the directory's store file.
func (s *Survivor) Store() *lifecycle.Store { return s.dir.Current() }

// Describe returns a description of the node's replicas without modifying the directory.
func (s *Survivor) Describe() (*recovery.Description, error) {
	if err := refuseRecovering(s.dir); err != nil {
		return nil, err
	}
	st := s.Store()
	d := &recovery.Description{
		Cluster:     st.Cluster,
		Incarnation: st.Incarnation,
		Version:     max(st.Reached, kv.VersionOldest), // that of the data, which may be below the floor
		Clock:       wallTimestamp(),
		Peers:       st.Peers,
		Node:        kv.NodeInfo{ID: st.Node, Address: st.Address, Nonce: st.Nonce},
	}
	if i := slices.IndexFunc(st.Peers, func(n kv.NodeInfo) bool { return n.ID == st.Node }); i >= 0 {
		d.Node.Address = st.Peers[i].Address
		d.Node.Locality = st.Peers[i].Locality
	}
	stopped, err := s.openLog(wal.DryFS{FS: wal.OSFS{}})
	if err != nil {
		return nil, err
	}
	defer stopped.Log.Close()
	s.dir.Witness.Use(func(w *witness.State) {
		started := w.Clone()
		started.Begin(1, stopped.Log.Stats().Durable) // as in checkLog
		// A store that contradicts its cluster is no witness, but the others can still judge it.
		if started.Contradiction != "" {
			started = witness.State{Own: started.Own}
		}
		d.Histories = started.Testimony()
	})
	err = mvcc.WithScratch(s.engineOptions(), func(e *mvcc.Engine) error {
		stopped.Engine = e
		outdated, err := s.outdated(stopped)
		if err != nil {
			return err
		}
		stopped.SetOutdated(outdated)
		return stopped.Describe(d)
	})
	if err != nil {
		return nil, kv.Errorf(kv.KindOf(err),
			"cannot describe %s: %s; if it is damaged, recover without it or restore a backup",
			s.dir.Path(), kv.AsError(err).Quote())
	}
	return d, nil
}

// outdated returns the replicas that must not join a Raft group again, because the directory was
// rolled back or contradicts the cluster. Their data may still be the best that is left.
func (s *Survivor) outdated(stopped *node.Stopped) (replicas map[kv.PartitionID]kv.ReplicaID, err error) {
	s.dir.Witness.Use(func(w *witness.State) {
		replicas = w.Outdated
		if w.RolledBack || w.Contradiction != "" {
			boot := node.Boot{Log: stopped.Groups}
			boot.Replicas, err = stopped.Engine.Replicas()
			replicas = boot.Held()
		}
	})
	return replicas, err
}

// recoverReplicas applies a plan. The new cluster's nodes start without any memory of each other.
func (s *Survivor) recoverReplicas(stopped *node.Stopped, plan *recovery.Plan) error {
	outdated, err := s.outdated(stopped)
	if err != nil {
		return err
	}
	s.dir.Witness.Use(func(w *witness.State) { *w = witness.State{Outdated: outdated} })
	if err := s.dir.Witness.Save(); err != nil {
		return err
	}
	return stopped.Recover(plan, wallTimestamp())
}

func wallTimestamp() kv.Timestamp { return kv.MakeTimestamp(time.Now().UnixMilli(), 0) }

func (s *Survivor) openLog(files wal.FS) (*node.Stopped, error) {
	log, groups, err := wal.Open(wal.Options{
		FS:      files,
		Dir:     s.dir.File(datadir.LogDirName),
		StoreID: s.Store().StoreID,
		Run:     func() uint64 { return s.Store().Incarnation },
	})
	return &node.Stopped{Node: s.Store().Node, Log: log, Groups: groups}, err
}

func (s *Survivor) engineOptions() mvcc.Options {
	return mvcc.Options{
		Dir:      s.dir.File(datadir.StateDirName),
		FilesMax: sizing.EngineFiles(filesMax(), mvcc.CacheBytesDefault),
	}
}

// Begun returns the plan that was begun but not finished in this directory, or nil if there is
// none.
func (s *Survivor) Begun() (*recovery.Plan, error) {
	path := s.dir.File(recoveringName)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, kv.Errorf(kv.Internal, "cannot read the plan of an interrupted recovery: %v", err)
	}
	plan, err := recovery.DecodePlan(b)
	if err != nil {
		return nil, kv.Errorf(kv.KindOf(err), "the file %s %s", path, kv.AsError(err).Quote())
	}
	return plan, nil
}

// Has reports whether the store already belongs to the new cluster that the plan creates.
func (s *Survivor) Has(plan *recovery.Plan) bool { return s.Store().Cluster == plan.Core.Cluster }

// Check returns an error unless the plan was made for this store in its current state. If restarted
// is true, the node may have run since it was described, provided that its data is unchanged.
func (s *Survivor) Check(plan *recovery.Plan, restarted bool) error {
	st, path := s.Store(), s.dir.Path()
	described, ok := plan.Survivor(st.Node)
	switch begun, err := s.Begun(); {
	case err != nil:
		return err
	case begun != nil && begun.Core.Cluster != plan.Core.Cluster:
		return refuseRecovering(s.dir)
	// This plan has begun to change the store, which need no longer match its description.
	case begun != nil || s.Has(plan):
		return nil
	case st.Cluster != plan.Cluster:
		return kv.Errorf(kv.Denied,
			"the plan is for cluster %s, but %s is %v; specify the right plan or the right --data",
			kv.DescribeCluster(plan.Cluster), path, st)
	case !ok || described.Node.Nonce != st.Nonce:
		return kv.Errorf(kv.Denied, "%s is %v, which the plan counts as lost; describe it too and make a new plan",
			path, st)
	case described.Incarnation != st.Incarnation && !restarted:
		return kv.Errorf(kv.Denied,
			"node %d has run since %s was described; describe all survivors again and make a new plan, or add --restarted if other survivors have already applied this plan", st.Node, path)
	}
	now, err := s.Describe()
	if err == nil && now.Content() != described.Content {
		return kv.Errorf(kv.Denied,
			"the data in %s has changed since it was described; describe all survivors again and make a new plan (survivors that have applied this plan must first be restored from copies of their directories)", path)
	}
	return err
}

// Begin durably records a plan that Check has accepted. The node cannot start until Apply has
// finished.
func (s *Survivor) Begin(plan *recovery.Plan) error {
	if s.Has(plan) {
		return nil
	}
	if err := s.markOldCopy(plan); err != nil {
		return s.incompleteError(err)
	}
	return s.incompleteError(durable.WriteFile(s.dir.File(recoveringName), plan.Encode()))
}

// markOldCopy makes Apply give up the store's replicas, if the plan has found it to be an old copy.
// It does nothing once the plan has begun, because the store may then hold the plan's new replicas.
func (s *Survivor) markOldCopy(plan *recovery.Plan) error {
	described, _ := plan.Survivor(s.Store().Node)
	if begun, err := s.Begun(); err != nil || begun != nil || !described.OldCopy {
		return err
	}
	s.dir.Witness.Use(func(w *witness.State) { w.RolledBack = true })
	return s.dir.Witness.Save()
}

// Apply executes the remaining steps of the plan that Begin recorded. The plan is renamed last, so
// after a crash at any earlier step the node still refuses to start, and Apply can be repeated.
func (s *Survivor) Apply() error {
	plan, err := s.Begun()
	if plan == nil {
		return err
	}
	// rewrite runs old entries through this release's applier, which writes the formats of the floor (V11).
	if err := s.dir.Update(func(st *lifecycle.Store) { st.Versions = st.Migrated() }); err != nil {
		return s.incompleteError(err)
	}
	if err := s.rewrite(plan); err != nil {
		return s.incompleteError(err)
	}
	// Clear Founders, because a founder without a replica of the core would recreate its initial
	// replica.
	err = s.dir.Update(func(st *lifecycle.Store) {
		st.Cluster = plan.Core.Cluster
		st.Founders = nil
		st.Peers = plan.Core.Nodes
		st.Versions = st.Join(node.Versions{Reached: plan.Core.Version})
	})
	if err == nil {
		err = durable.Rename(s.dir.File(recoveringName), s.dir.File(recoveredName))
	}
	return s.incompleteError(err)
}

func (s *Survivor) rewrite(plan *recovery.Plan) error {
	stopped, err := s.openLog(wal.OSFS{})
	if err != nil {
		return err
	}
	// A new incarnation is required before the first log write.
	if err = s.dir.Update(func(st *lifecycle.Store) { st.Incarnation++ }); err == nil {
		stopped.Engine, err = mvcc.Open(s.engineOptions())
	}
	if err == nil {
		err = cmp.Or(s.recoverReplicas(stopped, plan), stopped.Engine.Abandon())
	}
	return cmp.Or(err, stopped.Log.Close())
}

func (s *Survivor) incompleteError(err error) error {
	if err == nil {
		return nil
	}
	return kv.Errorf(kv.KindOf(err),
		"the recovery of %s is not finished: %s; fix the cause and run the same command again",
		s.dir.Path(), kv.AsError(err).Quote())
}

// CheckLost returns an error if a node that the plan counts as lost still responds at its address.
// A nil result does not prove that the nodes are lost. own holds a survivor's certificates and may
// be nil.
func CheckLost(ctx context.Context, plan *recovery.Plan, own *certs.Folder) error {
	network := Network{Certs: own, Insecure: true}
	alive := make([]error, len(plan.Lost))
	var group sync.WaitGroup
	for i, n := range plan.Lost {
		group.Go(func() {
			var r *peerpb.HelloReply
			call := lifecycle.Call{Address: n.Address, Timeout: 2 * peerCallTimeout}
			err := network.callPeer(ctx, call, nil, func(ctx context.Context, peer peerpb.PeerClient) (err error) {
				r, err = peer.Hello(ctx, &peerpb.HelloRequest{})
				return err
			})
			if errors.As(err, new(*certs.Mismatch)) {
				alive[i] = kv.Errorf(kv.Denied,
					"the node at %q may not be lost: a server responds there but cannot be identified; pass a survivor's --certs, or stop that server (%v)", n.Address, err)
			} else if r.GetFrom().GetClusterId() == plan.Cluster {
				alive[i] = kv.Errorf(kv.Denied,
					"node %d is not lost: it responds at %q; if the cluster needs a recovery, stop that node and include it as a survivor",
					r.GetFrom().GetNodeId(), n.Address)
			}
		})
	}
	group.Wait()
	return cmp.Or(alive...)
}
