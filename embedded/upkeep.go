package embedded

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/assembly"
	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/internal/expiry/index"
	"github.com/kvd-db/kvd/kv"
)

// upkeepName is the file in the data directory that holds a ledger.
const upkeepName = "upkeep"

const (
	// A run of less than shortRun may end before the node's own passes do.
	shortRun = 5 * time.Minute
	// Open then collects for half as long as that run took, within these bounds. Collecting a version is
	// many times faster than writing it.
	collectMin = 100 * time.Millisecond
	collectMax = 5 * time.Second
	// collectEvery is the least time between the starts of two rounds through the store.
	collectEvery = kv.RetentionMin / 10
	// expireMax limits how long Open deletes expired keys, and how long it ends leases. The node continues
	// in the background.
	expireMax = 2 * time.Second
	// logQuietMax is twice the interval at which a running node writes to its log.
	logQuietMax = time.Second
)

// ledger is what a node without a port carries from run to run. If it is lost, the node only keeps leases
// and garbage for longer.
type ledger struct {
	Cluster, Incarnation uint64 // of the run that wrote it
	Opened               time.Time
	// Leases has the end of each lease that this run has found and not renewed. It is zero for a lease that
	// a client in another process may hold (rule R13a).
	Leases map[kv.LeaseID]time.Time
	Round  time.Time // when the latest round of collection began
	Next   kv.Key    // where it continues; nil if it has ended
	index.Progress
}

// upkeep does at the start of a run the background work that short runs leave undone.
type upkeep struct {
	node  *assembly.Node
	dir   string
	ended time.Time // the previous run had ended by then; zero if that is unknown

	mu sync.Mutex // guards ledger after catchUp
	ledger
}

// newUpkeep must be called while the directory is locked, and before the node starts.
func newUpkeep(n *assembly.Node, dir string) *upkeep {
	u := &upkeep{node: n, dir: dir}
	if raw, err := os.ReadFile(filepath.Join(dir, upkeepName)); err != nil || json.Unmarshal(raw, &u.ledger) != nil {
		u.ledger = ledger{}
	}
	if u.Incarnation > n.Host.Incarnation() { // the file is newer than the store
		u.ledger = ledger{}
	}
	files, _ := os.ReadDir(filepath.Join(dir, "log")) // the node's start reports an error
	for _, f := range files {
		if info, err := f.Info(); err == nil && info.ModTime().After(u.ended) {
			u.ended = info.ModTime()
		}
	}
	return u
}

// started records at once that this run has no port, because Open may yet be interrupted. If this fails,
// catchUp tries again.
func (u *upkeep) started() {
	if h := u.node.Host; h.InProcess() != nil && u.Cluster == h.ClusterID() && u.Incarnation+1 == h.Incarnation() {
		u.Incarnation++
		_ = u.save()
	}
}

// catchUp runs before the program's first request.
func (u *upkeep) catchUp(ctx context.Context) (err error) {
	portless, now := u.node.Host.InProcess() != nil, wallClock()
	if portless {
		err = u.endLeases(ctx, now)
	}
	sweeping, cancel := context.WithTimeout(ctx, expireMax)
	defer cancel()
	u.node.Sweep(sweeping, &u.Progress)
	if !portless {
		return nil
	}
	if ran := u.ended.Sub(u.Opened); !u.Opened.IsZero() && ran < shortRun &&
		(u.Next != nil || now.Sub(u.Round).Abs() >= collectEvery) {
		if u.Next == nil {
			u.Round = now
		}
		var failed error
		u.Next, failed = u.node.Host.CollectFrom(ctx, u.Next, min(max(ran/2, collectMin), collectMax))
		err = errors.Join(err, failed)
	}
	u.Opened = wallClock()
	return errors.Join(err, u.save())
}

// endLeases revokes the leases whose holders died with an earlier run, once their TTLs have passed.
func (u *upkeep) endLeases(ctx context.Context, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, expireMax)
	defer cancel()
	r, found := u.node.Server.Router(), &kv.Response{Revisioned: &kv.RevisedAnswer{}}
	keyspace, err := r.Keyspace(ctx, kv.KeyspaceLeases)
	if err == nil {
		found, err = r.Revisioned(ctx, keyspace, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{List: true}})
	} else if err.Kind == kv.NotFound {
		err = nil
	}
	if err == nil && len(found.Revisioned.Leases) > 0 {
		now, err = u.certainTime(ctx, now)
	}
	if err != nil {
		return err
	}
	was := u.ledger
	u.Cluster = u.node.Host.ClusterID()
	u.Incarnation = u.node.Host.Incarnation()
	u.Leases = map[kv.LeaseID]time.Time{}
	for _, l := range found.Revisioned.Leases {
		end, known := was.Leases[l.ID]
		switch {
		// A run in between may have had a port.
		case was.Cluster != u.Cluster || was.Incarnation != u.Incarnation || u.ended.IsZero():
			end = time.Time{}
		case !known:
			end = u.ended.Add(logQuietMax + l.TTL)
		}
		u.Leases[l.ID] = end
		if !end.IsZero() && now.After(end) {
			// If this fails, the next run tries again.
			_, _ = r.Revisioned(ctx, keyspace, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: l.ID}})
		}
	}
	return nil
}

// certainTime returns the earlier of the wall clock's time and cluster time. The latter leaves out an outage
// that is in doubt (rule T15).
func (u *upkeep) certainTime(ctx context.Context, wall time.Time) (time.Time, *kv.Error) {
	r := u.node.Server.Router()
	for failures := 0; ; failures++ {
		clock, err := r.ClusterTime(ctx, kv.KeyspaceLeases)
		if err != nil {
			return time.Time{}, err
		}
		if clock.Now != 0 {
			return time.UnixMilli(min(clock.Now.UnixMillis(), wall.UnixMilli())), nil
		}
		if !r.Wait(ctx, r.Jitter(failures)) {
			return time.Time{}, kv.Errorf(kv.Unavailable, "cluster time is not established yet")
		}
	}
}

// adopt implements router.Embedded.Adopt.
func (u *upkeep) adopt(id kv.LeaseID) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	end := u.Leases[id]
	if end.IsZero() {
		return nil
	}
	delete(u.Leases, id)
	err := u.save()
	if err != nil {
		u.Leases[id] = end
	}
	return err
}

func (u *upkeep) save() error {
	raw, err := json.Marshal(&u.ledger)
	if err == nil {
		err = durable.WriteFile(filepath.Join(u.dir, upkeepName), raw)
	}
	if err != nil {
		return kv.Errorf(kv.Internal, "cannot write the file %s in %s: %v; free some space or repair the disk", upkeepName, u.dir, err)
	}
	return nil
}
