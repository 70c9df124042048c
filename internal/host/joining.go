package host

import (
	"errors"
	"io/fs"
	"os"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/kv"
)

// joiningName is a file that marks a node as new until it has been ready once. A restart during the
// first copy therefore does not make the node ready. It is empty unless the node had joined before.
const joiningName = "joining"

// Joined returns a channel that is closed once the node has held every replica that placement
// assigns to it, in this run or an earlier one (rule O7). If the node loses its replicas, later calls
// return a new channel.
func (h *Host) Joined() <-chan struct{} { return *h.readiness.joined.Load() }

// JoinedBefore reports whether the node has ever joined, even if it waits for replicas again.
func (h *Host) JoinedBefore() bool { return h.readiness.hasJoined() || h.readiness.again.Load() }

// Rejoined returns a channel that is closed once the node has been ready since its start: all its
// replicas have caught up, and it votes.
func (h *Host) Rejoined() <-chan struct{} { return h.readiness.rejoined }

// open marks a directory that belongs to no cluster as new, or reads the mark.
func (r *readiness) open(dir *datadir.Dir) error {
	r.rejoined = make(chan struct{})
	r.joined.Store(new(make(chan struct{})))
	if !dir.Current().IsMember() {
		return r.markNew(dir)
	}
	content, err := os.ReadFile(dir.File(joiningName))
	r.again.Store(len(content) > 0)
	if errors.Is(err, fs.ErrNotExist) {
		close(*r.joined.Load())
	}
	return nil
}

func (r *readiness) hasJoined() bool {
	select {
	case <-*r.joined.Load():
		return true
	default:
		return false
	}
}

// markNew records that the node must wait for replicas. It and markJoined are called only by
// watchReadiness, or while that is not running.
func (r *readiness) markNew(dir *datadir.Dir) error {
	if r.hasJoined() {
		r.again.Store(true)
		r.joined.Store(new(make(chan struct{})))
	}
	var content []byte
	if r.again.Load() {
		content = []byte("again\n")
	}
	if err := durable.WriteFile(dir.File(joiningName), content); err != nil {
		return kv.Errorf(kv.Internal, "cannot write %s: %v; free some space or repair the disk, then restart",
			dir.File(joiningName), err)
	}
	return nil
}

// markRejoined records that the node has been ready. It is called only by watchReadiness.
func (r *readiness) markRejoined() {
	select {
	case <-r.rejoined:
	default:
		close(r.rejoined)
	}
}

// markJoined records that the node is no longer new.
func (r *readiness) markJoined(dir *datadir.Dir) {
	if !r.hasJoined() {
		_ = os.Remove(dir.File(joiningName)) // if the file stays, the next start repeats the check
		close(*r.joined.Load())
	}
}
