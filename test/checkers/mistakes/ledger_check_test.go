package mistakes

import (
	"strings"
	"testing"
	"time"
)

// TestLedgerJudgesStates gives the ledger states that no correct cluster would produce for it.
func TestLedgerJudgesStates(t *testing.T) {
	at := func(second uint64) time.Time { return time.Unix(int64(second), 0) }
	d := &detour{image: &image{began: at(35), ended: at(36)}, began: at(45), ended: at(55)}
	l := ledger{detours: []*detour{d}}
	add := func(kind, key string, sent, version uint64) {
		l.writes = append(l.writes, write{kind: kind, key: key, sent: at(sent), ended: at(sent + 1), confirmed: at(sent + 1), version: version})
	}
	add(kindPut, "a", 10, 10)
	add(kindEtcd, "e", 20, 2)
	add(kindPut, "unknown", 25, 0)
	add(kindPair, "p", 30, 30)
	add(kindPut, "b", 40, 40)
	add(kindPut, "astray", 50, 50)
	add(kindPut, "c", 60, 60)
	stateOf := func(keys string) state {
		s := state{}
		for key := range strings.FieldsSeq(keys) {
			s[key] = row{value: valueOf(key)}
		}
		return s
	}
	l.learn(stateOf("a e p p/twin c"), d)
	if lost := l.missing(stateOf("a e p p/twin c"), at(70)); len(lost) != 1 || lost[0].key != "b" {
		t.Errorf("lost: %v; want only b, which was acknowledged before the detour", lost)
	}
	for _, c := range []struct {
		keys      string
		timestamp uint64
		wrong     string
	}{
		{"a", 15, ""},
		{"a e", 15, ""},
		{"a e unknown p p/twin", 30, ""},
		{"a e p p/twin astray", 50, ""},
		{"a e p p/twin b c", 60, ""},
		{"a e", 30, "lacks the earlier write p"},
		{"a p p/twin", 30, "lacks the earlier write e"},
		{"a e p p/twin b", 60, "lacks the earlier write c"},
		{"a e p p/twin c", 60, "lacks the earlier write b"},
		{"a e p p/twin", 29, "has the later write p"},
		{"a e p", 30, "half of the transaction"},
		{"a x", 10, "nobody wrote"},
		{"a e p p/twin b astray", 50, "mixes"},
	} {
		err := l.existedAt(stateOf(c.keys), c.timestamp, 0)
		if (err == nil) != (c.wrong == "") || err != nil && !strings.Contains(err.Error(), c.wrong) {
			t.Errorf("%q at %d: %v; want %q", c.keys, c.timestamp, err, c.wrong)
		}
	}
}
