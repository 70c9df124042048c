package routing_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// TestPrepares: they go to participants that other nodes lead, if little is to be written there, and say what the coordinator will
// say. Once they have done harm they rest for a while.
func TestPrepares(t *testing.T) {
	topology := cut(1, "c", "e", "g")
	for i, leader := range []kv.NodeID{1, 1, 2, 3} {
		topology.Partitions[i].Leader = leader
	}
	s := knowing(topology)
	begin := func() routing.Action {
		c := &kv.Commit{Age: kv.Age{1}, Start: 90, Reads: marks("a", "f"), Writes: writes("a", "d", "f", "h")}
		c.Writes[3].Value = []byte(strings.Repeat("x", 100<<10))
		return new(routing.Retrier).Begin(s, split(c))
	}
	a := begin()
	q := sent(t, a)
	want := []routing.Action{{Kind: routing.Send, Node: 2, Request: &kv.Request{Partition: 13, Generation: 1, Prepare: &kv.Prepare{
		Ahead: true, Attempt: kv.Attempt{ID: q.ID, Term: 5, AsOf: 100, Age: kv.Age{1}, Partition: 11, Anchor: user("a")},
		Start: 90, Reads: marks("f"), Writes: writes("f"),
	}}}}
	prepares := func(a routing.Action) (ahead []routing.Action) {
		for _, p := range s.Participants(a, nil) {
			if x, ok := p.Prepare(a); ok {
				ahead = append(ahead, x)
			}
		}
		return ahead
	}
	if got := prepares(a); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	lost := new(routing.Retrier)
	lost.Begin(s, split(&kv.Commit{Writes: writes("a", "f")}))
	lost.Lost(kv.Errorf(kv.Timeout, "no answer"))
	if got := prepares(begin()); got != nil {
		t.Errorf("it is not known who leads the anchor, and there are %+v", got)
	}
	s.Map.LearnLeader(11, 1, 5)
	if got := prepares(begin()); len(got) != 1 {
		t.Errorf("now it is, and there are %+v", got)
	}
	r := new(routing.Retrier)
	r.Begin(s, split(&kv.Commit{Writes: writes("a", "f")}))
	r.Refused(kv.Errorf(kv.Aborted, "locked in another way"))
	rested := 0
	for len(prepares(begin())) == 0 && rested < 10_000 {
		rested++
	}
	if rested < 100 || rested == 10_000 {
		t.Errorf("after one that was aborted, %d commits went alone", rested)
	}
}
