package host

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/host/internal/datadir"
	"github.com/kvd-db/kvd/host/internal/link"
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
// left off (rules L94 to L98). It is safe for concurrent use.
type continuity struct {
	dir *datadir.Dir
	log hclog.Logger

	// halt receives a value when the running node must stop, because its directory was rolled back or
	// contradicts the cluster.
	halt   chan struct{}
	halted atomic.Bool   // no more messages may be delivered to the running node
	save   chan struct{} // requests an early save
}

func newContinuity(dir *datadir.Dir, log hclog.Logger) *continuity {
	return &continuity{dir: dir, log: log, halt: make(chan struct{}, 1), save: make(chan struct{}, 1)}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// begin durably starts a run at the end of the recovered log, and sets boot.Outdated.
func (c *continuity) begin(boot *node.Boot, end uint64) error {
	c.dir.Witness.Use(func(s *witness.State) {
		if s.RolledBack {
			s.GiveUp(datadir.RandomID(), boot.Held())
		}
		s.Begin(datadir.RandomID(), end)
		boot.Outdated = s.Outdated
		c.halted.Store(s.Contradiction != "")
	})
	return c.dir.Witness.Save()
}

func (c *continuity) isRolledBack() (yes bool) {
	c.dir.Witness.Use(func(s *witness.State) { yes = s.RolledBack })
	return yes
}

func (c *continuity) history() (h witness.History) {
	c.dir.Witness.Use(func(s *witness.State) { h = s.Own })
	return h
}

// judge returns the verdict on a peer's history, and halts this node if the cluster has forked.
func (c *continuity) judge(peer kv.NodeID, h witness.History) (v witness.Verdict) {
	c.dir.Witness.Use(func(s *witness.State) { v = s.Judge(peer, h) })
	if v == witness.Forked {
		c.forked(peer)
	}
	return v
}

func (c *continuity) forked(peer kv.NodeID) {
	c.contradict(fmt.Sprintf("node %d was started on another copy of its data directory, and the cluster has worked with that copy", peer))
}

// admit decides whether to accept a link from a peer.
func (c *continuity) admit(h *link.Handshake) error {
	switch v := c.judge(h.Node, h.History); {
	case c.halted.Load():
		return errStopping
	case v != witness.Continues:
		return link.ErrRolledBack
	}
	c.dir.Witness.Use(func(s *witness.State) { s.Remember(h.Node, h.History) })
	signal(c.save)
	return nil
}

// survey compares this node's memory with the histories and the memories of its peers. The node must
// learn of a fork before it starts, because a leader would overwrite its log.
func (c *continuity) survey(peers []*introduction) {
	var memories []*witness.State
	present := map[kv.NodeID]witness.History{}
	for _, in := range peers {
		theirs, err := witness.Decode(in.GetHistory())
		if err != nil { // earlier releases send none
			continue
		}
		id := kv.NodeID(in.GetNodeId())
		if memories, present[id] = append(memories, &theirs), theirs.Own; in.GetRunning() {
			c.judge(id, theirs.Own)
		}
	}
	for _, theirs := range memories {
		var third kv.NodeID
		if c.dir.Witness.Use(func(s *witness.State) { third = s.Disagrees(theirs, present) }); third != 0 {
			c.forked(third)
		}
	}
}

// rolledBack handles a witness's refusal of this node's history.
func (c *continuity) rolledBack(by kv.NodeID) {
	c.dir.Witness.Use(func(s *witness.State) { s.RolledBack = true })
	if !c.halted.Swap(true) {
		c.log.Error("this data directory is an old copy, because another node remembers log records that it lacks; its replicas stop for good and are rebuilt from other nodes. "+
			"If the newer directory still exists, start this node on it instead. If most nodes were rolled back, see kvd recover", "data", c.dir.Path(), "witness", by)
		signal(c.halt)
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
	for ; sleep(ctx, progressEvery); r.disk.lull.wait(ctx.Done()) {
		var m node.Message
		end, serves := r.disk.log.Stats().Durable, r.coreAnswered() != 0 && r.clock.Now() > r.votesFrom && !c.halted.Load()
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
		case <-time.After(witnessSaveEvery):
		}
		err := c.dir.Witness.Save()
		if err != nil && !failed {
			c.log.Warn("failed to save the progress of the other nodes' logs; will retry", "error", err)
		}
		failed = err != nil
	}
}
