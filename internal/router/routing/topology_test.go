package routing

import (
	"math/rand/v2"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestOnlyANewAnswerOfTheLeaderDropsAKeyspace(t *testing.T) {
	local := func(q Question) Question { q.Local = true; return q }
	for name, x := range map[string]struct {
		question func(m *Map, earlier Question) Question
		dropped  bool
	}{
		"asked earlier":        {func(_ *Map, earlier Question) Question { return earlier }, false},
		"a node's own copy":    {func(m *Map, _ Question) Question { return local(m.Ask("")) }, false},
		"for another keyspace": {func(m *Map, _ Question) Question { return m.Ask("b") }, false},
		"for all":              {func(m *Map, _ Question) Question { return m.Ask("") }, true},
		"for this one":         {func(m *Map, _ Question) Question { return m.Ask("a") }, true},
	} {
		m := newMap()
		earlier := m.Ask("")
		m.Learn("a", topology(location(4, 1, "", "")))
		m.LearnAnswer(x.question(&m, earlier), &kv.Topology{})
		if _, known := m.Keyspace("a"); known == x.dropped || (m.at(key("k"), false) == 0) != x.dropped {
			t.Errorf("%s: the keyspace is known: %v; its partition is %d", name, known, m.at(key("k"), false))
		}
	}
}

func TestLateNotFoundIsNotBelieved(t *testing.T) {
	m := newMap()
	earlier := m.Ask("a")
	m.Learn("", topology(location(4, 1, "", "")))
	if m.LearnNotFound(earlier) || m.at(key("k"), false) != 4 {
		t.Error("an answer from before the keyspace was made has dropped it")
	}
	if !m.LearnNotFound(m.Ask("a")) || m.at(key("k"), false) != 0 {
		t.Error("a new answer has not dropped it")
	}
}

func TestLateAnswerBringsNoOlderKeyspaceBack(t *testing.T) {
	withID := func(id kv.KeyspaceID) *kv.Topology {
		return &kv.Topology{Keyspaces: []kv.Keyspace{{ID: id, Name: "a"}}}
	}
	for _, order := range [][2]kv.KeyspaceID{{1, 2}, {2, 1}} {
		m := newMap()
		all, one := m.Ask(""), m.Ask("a")
		m.LearnAnswer(all, withID(order[0]))
		m.LearnAnswer(one, withID(order[1]))
		if k, _ := m.Keyspace("a"); k.ID != 2 {
			t.Errorf("after answers with the ids %v it is %d", order, k.ID)
		}
	}
}

func TestOnlyTheLeaderEndsACallForAnUnknownKeyspace(t *testing.T) { onlyTheLeaderEndsACall(t) }

func onlyTheLeaderEndsACall(t testing.TB) {
	for local, want := range map[bool]ActionKind{true: Wait, false: Done} {
		s := New(rand.NewPCG(1, 1))
		var c Retrier
		c.Begin(s, Op{Key: key("k"), Request: kv.Request{Read: &kv.Read{Keys: []kv.Key{key("k")}}}})
		q := s.Map.Ask("")
		q.Local = local
		s.LearnAnswer(q, &kv.Topology{})
		if a := c.Refreshed(nil); a.Kind != want {
			t.Errorf("after an answer without the keyspace (local: %v): %+v", local, a)
		}
	}
}
