package check

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// lifeStory is a put with a TTL of ten seconds, an addition that keeps it, a read, and the expiry.
type lifeStory struct {
	put, add, read, expiry *Op
	versions               []Version
	x                      Expiring
}

func newLifeStory() *lifeStory {
	const second = Time(time.Second)
	at := func(seconds int64) kv.Timestamp { return kv.MakeTimestamp(1000*seconds, 0) }
	key, life := kv.Key("key"), kv.Lifetime{TTL: 10 * time.Second, Start: at(1)}
	commit := func(id byte, seconds int64, w kv.Write) *Op {
		w.Key = key
		return &Op{
			Kind: Commit, Result: Done, ID: kv.TxID{id}, Timestamp: at(seconds), Call: seconds * second,
			Return: seconds*second + 1, Change: &Change{Writes: []kv.Write{w}},
		}
	}
	own := kv.LifeChange{Mode: kv.LifeSet, Lifetime: kv.Lifetime{TTL: life.TTL}}
	s := &lifeStory{
		put:    commit(1, 1, kv.Write{Kind: kv.WritePut, Value: []byte("1"), Life: own}),
		add:    commit(2, 5, kv.Write{Kind: kv.WriteAdd, Delta: 1}),
		expiry: commit(3, 20, kv.Write{Kind: kv.WriteDelete, Life: kv.LifeChange{Lifetime: life}}),
		read: &Op{
			Kind: Read, Result: Done, Strong: true, Call: 12 * second, Return: 12*second + 1,
			Reads: []Seen{{Key: "key", Value: "2", Version: at(5), Found: true}},
		},
		versions: []Version{
			{At: at(1), ID: kv.TxID{1}, Value: "1", Life: life},
			{At: at(5), ID: kv.TxID{2}, Value: "2", Life: life},
			{At: at(20), ID: kv.TxID{3}, Deleted: true, Expired: true},
		},
		x: Expiring{Reported: []Reported{{KeyVersion{"key", at(5)}, life}}},
	}
	s.expiry.Expiry = true
	s.expiry.Result = Unknown
	return s
}

// failed returns the name of the first check that fails, or "".
func (s *lifeStory) failed() string {
	h, l := &History{Ops: []*Op{s.put, s.add, s.read, s.expiry}}, NewLedger()
	l.Put("key", s.versions...)
	for _, findings := range [][]Finding{
		Lifetimes(h, &s.x, l), Expired(h, &s.x, l), LivedOut(h, &s.x, l),
		Outlived(h, l, &TrueTime{}, Lateness{ByName: 2 * time.Second, Others: 4 * time.Second}),
	} {
		if len(findings) > 0 {
			return findings[0].Check
		}
	}
	return ""
}

func TestLifetimesHaveBothBounds(t *testing.T) {
	const second, kept, late = Time(time.Second), "lifetimes are kept", "nothing is seen late"
	transactional := func(call Time) func(*lifeStory) {
		return func(s *lifeStory) {
			s.read.Strong = false
			s.read.Present = true
			s.read.Call = call
		}
	}
	for _, c := range []struct {
		name   string
		change func(*lifeStory)
		want   string
	}{
		{"right", func(*lifeStory) {}, ""},
		{"the addition drops the TTL", func(s *lifeStory) { s.versions[1].Life = kv.Lifetime{} }, kept},
		{"the addition restarts the TTL", func(s *lifeStory) { s.versions[1].Life.Start = s.add.Timestamp }, kept},
		{"a read reports no TTL", func(s *lifeStory) { s.x.Reported[0].Life = kv.Lifetime{} }, kept},
		{"the expiry's timestamp is early", func(s *lifeStory) { s.expiry.Timestamp = s.add.Timestamp + 1 }, "nothing expires early"},
		{"the expiry is logged early", func(s *lifeStory) { s.expiry.Call = 10 * second }, "nothing expires early in true time"},
		{"a read by name is late", func(s *lifeStory) { s.read.Call = 14 * second }, late},
		{"a transaction may be later", transactional(14 * second), ""},
		{"a transaction is late", transactional(16 * second), late},
		{"the addition is late", func(s *lifeStory) { s.add.Call = 14 * second }, late},
	} {
		s := newLifeStory()
		c.change(s)
		if got := s.failed(); got != c.want {
			t.Errorf("%s: got the finding %q, want %q", c.name, got, c.want)
		}
	}
}
