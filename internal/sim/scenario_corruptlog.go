package sim

import (
	"fmt"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
)

// unreadable corrupts old log entries of a running leader, which a disconnected follower will need.
// The replica must stop, and its process must continue (rule 56).
func unreadable() *Scenario {
	c := base("unreadable", "a running leader's old log entries are corrupted, and a lagging follower needs them")
	c.Load.Think = 10 * ms
	c.Network = NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us}
	c.Process.Flush = 0
	c.Node = func(n *node.Config) {
		n.LogKeepBytes = 2 << 20 // the follower is sent entries, not a snapshot
		n.EntryCacheBytes = 2 << 10
	}
	c.Traps = []Trap{{"unreadable", 4 * time.Second}}
	return c
}

// trapUnreadable isolates z, and corrupts an entry that z needs on the disk of the leader x.
func trapUnreadable(w *World, id kv.PartitionID, x, y, z kv.NodeID) {
	if w.traps.victim == 0 {
		w.traps.victim = x
	}
	if v := w.traps.victim; v != x {
		w.transfer(id, v)
		return
	}
	apart := 1500*ms + w.upTo(s)
	w.net.cutBoth(x, z, apart, false)
	w.net.cutBoth(y, z, apart, false)
	var needed wal.Position
	w.after(apart-400*ms, func() {
		if p := w.machine(x).alive(); p != nil {
			needed = p.log.places[id]
		}
	})
	w.after(apart-20*ms, func() {
		if p := w.machine(x).alive(); p != nil && needed.Len > 0 {
			p.m.flip(fmt.Sprintf("%s/%016x.log", logDir, needed.Segment), int64(needed.Offset),
				int64(needed.Offset)+int64(needed.Len))
		}
	})
}
