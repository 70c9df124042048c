package host

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/host/internal/datadir"
	"github.com/kvd-db/kvd/host/internal/link"
	"github.com/kvd-db/kvd/host/logging"
	"github.com/kvd-db/kvd/internal/cadence"
	"github.com/kvd-db/kvd/internal/witness"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
)

const (
	// progressEvery is the interval at which a node tells its peers how far its log is durable. A
	// rollback by less than that is left to the partitions' leaders to detect.
	progressEvery = 100 * time.Millisecond
	// witnessSaveEvery bounds what a witness forgets in a crash. Each save costs two syncs.
	witnessSaveEvery = 2 * time.Second
)

// continuity verifies that the data directories of this node and of its peers continue where they
// left off (rules L94 to L100). It is safe for concurrent use.
type continuity struct {
	dir *datadir.Dir
	log hclog.Logger

	// halt receives a value when the running node must stop, because its directory was rolled back or
	// contradicts the cluster.
	halt   chan struct{}
	halted atomic.Bool   // no more messages may be delivered to the running node
	save   chan struct{} // requests an early save
	doubts chan struct{} // requests an early survey

	// sides is nil until a fork is known. It then says of each surveyed peer whether it continues this
	// node's history. The map is replaced, never modified.
	sides atomic.Pointer[map[kv.NodeID]bool]
	// copies holds the alarm for each served copy, or nil once it is raised. Only surveys use it, and
	// they never overlap.
	copies map[kv.NodeID]*kv.JoinCluster

	mu      sync.Mutex
	callers []string // further addresses for the next survey
}

func newContinuity(dir *datadir.Dir, log hclog.Logger) *continuity {
	return &continuity{
		dir: dir, log: logging.Rare(log), halt: make(chan struct{}, 1), save: make(chan struct{}, 1), doubts: make(chan struct{}, 1),
		copies: map[kv.NodeID]*kv.JoinCluster{},
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// begin durably starts a run at the end of the recovered log, and sets boot.Outdated.
func (c *continuity) begin(boot *node.Boot, end uint64) error {
	alone := servesAlone(c.dir.Current()) && !c.isRolledBack()
	c.dir.Witness.Use(func(s *witness.State) {
		if s.RolledBack {
			s.GiveUp(datadir.RandomID(), boot.Held())
		}
		if s.Begin(datadir.RandomID(), end); alone {
			s.Serve() // it may acknowledge a write and exit before announce first runs
		}
		boot.Outdated = s.Outdated
		c.halted.Store(s.Contradiction != "")
	})
	return c.dir.Witness.Save()
}

// assumeServed marks the last run of a node that is alone as served. Release 0.4.0 did not mark
// short runs.
func (c *continuity) assumeServed() {
	c.dir.Witness.Use(func(s *witness.State) {
		if len(s.Own.Runs) > 0 && !s.RolledBack {
			s.Serve()
		}
	})
}

func (c *continuity) isRolledBack() (yes bool) {
	c.dir.Witness.Use(func(s *witness.State) { yes = s.RolledBack })
	return yes
}

func (c *continuity) history() (h witness.History) {
	c.dir.Witness.Use(func(s *witness.State) { h = s.Own })
	return h
}

// judge returns the verdict on a peer's history.
func (c *continuity) judge(peer kv.NodeID, h witness.History) (v witness.Verdict) {
	c.dir.Witness.Use(func(s *witness.State) { v = s.Judge(peer, h) })
	return v
}

// admit decides whether to accept a link from a peer.
func (c *continuity) admit(h *link.Handshake) error {
	switch v := c.judge(h.Node, h.History); {
	case c.halted.Load():
		return errStopping
	case v != witness.Continues:
		return link.ErrRolledBack
	case servesAlone(c.dir.Current()): // this node may not know the peer, and then never dials it
		c.doubt(h.Address)
	}
	c.dir.Witness.Use(func(s *witness.State) { s.Remember(h.Node, h.History) })
	signal(c.save)
	return nil
}

// rolledBack handles a witness's refusal of this node's history.
func (c *continuity) rolledBack(by kv.NodeID) {
	if c.markRolledBack(by); !c.halted.Swap(true) {
		signal(c.halt)
	}
}

// markRolledBack makes the next run give up the directory's replicas.
func (c *continuity) markRolledBack(by kv.NodeID) {
	known := false
	c.dir.Witness.Use(func(s *witness.State) { known, s.RolledBack = s.RolledBack, true })
	if !known {
		c.log.Error("this data directory is an old copy, because another node remembers log records that it lacks; its replicas stop for good and are rebuilt from other nodes. "+
			"If the newer directory still exists, start this node on it instead. If most nodes were rolled back, see kvd recover", "data", c.dir.Path(), "witness", by)
	}
}

// contradict halts the node for good, because it may hold writes that the cluster has lost.
func (c *continuity) contradict(why string) {
	c.dir.Witness.Use(func(s *witness.State) { s.Contradiction = cmp.Or(s.Contradiction, why) })
	c.halted.Store(true)
	signal(c.halt)
}

func (c *continuity) contradiction() (why string) {
	c.dir.Witness.Use(func(s *witness.State) { why = s.Contradiction })
	return why
}

// receive records the progress of a peer's log, and returns the other messages.
func (c *continuity) receive(from kv.NodeID, messages []node.Message) []node.Message {
	for i := len(messages) - 1; i >= 0; i-- {
		if p := messages[i].Progress; p != nil {
			c.dir.Witness.Use(func(s *witness.State) {
				if s.Advance(from, p.Run, p.End, p.Served) {
					signal(c.save)
				}
			})
			messages = slices.Delete(messages, i, i+1)
		}
	}
	return messages
}

// announce reports the progress of this node's log to its peers until ctx is done.
func (c *continuity) announce(ctx context.Context, r *running) {
	for idle := progressEvery; cadence.WaitFor(ctx.Done(), r.disk.advanced, progressEvery, idle); {
		var m node.Message
		end, serves := r.disk.log.Stats().Durable, r.coreAnswered() != 0 && r.clock.Now() > r.votesFrom && !c.halted.Load()
		if serves {
			idle = r.disk.lull.longest() // from now on, only a write changes the progress
		}
		c.dir.Witness.Use(func(s *witness.State) {
			began := serves && s.Serve()
			if began {
				signal(c.save)
			}
			if run := s.Own.Current(); began || end > s.Own.End {
				s.Own.End, m.Progress = end, &node.Progress{Run: run.ID, End: end, Served: run.Served}
			}
		})
		for _, x := range r.peers.All() {
			if m.Progress != nil && x.State().Up {
				r.peers.Send(x, &m)
				r.peers.Flush(x)
			}
		}
	}
}

// persist saves the state periodically, and once more when ctx is done.
func (c *continuity) persist(ctx context.Context) {
	for failed := false; ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-c.save:
		case <-cadence.Next(witnessSaveEvery):
		}
		err := c.dir.Witness.Save()
		if err != nil && !failed {
			c.log.Warn("failed to save the progress of the other nodes' logs; will retry", "error", err)
		}
		failed = err != nil
	}
}
