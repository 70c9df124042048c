package node

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestTickEvery checks that a node is ticked rarely once its groups sleep, and often while it has
// work in progress.
func TestTickEvery(t *testing.T) {
	f := newFollowed(t)
	f.run(10 * time.Second)
	quiet := make([]int, len(f.nodes))
	for range 100 {
		f.run(10 * time.Millisecond)
		for i, n := range f.nodes {
			if n.TickEvery() == quietTickEvery {
				quiet[i]++
			}
		}
	}
	for i, q := range quiet {
		if q < 90 {
			t.Errorf("node %d was quiet %d times of 100 while all slept", i+1, q)
		}
	}
	f.lose = func(*Message) bool { return true }
	n := f.nodes[f.leader]
	n.Request(f.now, 77, &kv.Request{Partition: f.p, Commit: &kv.Commit{
		ID: txid(77), Term: f.term, AsOf: n.Observed(), Writes: []kv.Write{f.write(f.key, "v")},
	}}, nil)
	n.Flush(f.now)
	if every := n.TickEvery(); every != tickEvery {
		t.Errorf("ticks every %s with a commit in flight, want %s", every, tickEvery)
	}
}

// TestClosedSeldomWhileIdle checks that timestamps are closed once per second while no partition is
// active.
func TestClosedSeldomWhileIdle(t *testing.T) {
	f := newFollowed(t)
	sent := 0
	f.lose = func(m *Message) bool {
		if m.Closed != nil {
			sent++
		}
		return false
	}
	rounds := func() int {
		sent = 0
		f.run(10 * time.Second)
		return sent / 2 // each goes to two nodes
	}
	f.run(30 * time.Second)
	idle := rounds() // of three nodes
	f.put("v")
	if busy := rounds(); idle > 36 || idle < 24 || busy < idle+36 {
		t.Errorf("%d rounds in ten seconds while idle, %d while in use", idle, busy)
	}
}
