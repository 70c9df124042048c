package mistakes

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// The kinds of writes, which are also the prefixes of their keys.
const (
	kindPut  = "put/"
	kindPair = "pair/" // a transaction that also writes the key with the suffix twin
	kindCLI  = "cli/"
	kindEtcd = "etcd/" // in the revisioned keyspace

	twin = "/twin"
)

func valueOf(key string) string { return "workload/" + key }

// write is an attempt to write a key that nothing else writes or deletes.
type write struct {
	kind, key   string
	sent, ended time.Time
	confirmed   time.Time // when it was acknowledged or first read; zero while its outcome is unknown
	version     uint64    // the timestamp or revision, once it is confirmed
	detour      *detour   // set if it can only have been applied on that detour
}

func (w write) endedBefore(t time.Time) bool { return !w.ended.IsZero() && w.ended.Before(t) }

func (w write) confirmedBefore(t time.Time) bool {
	return w.version != 0 && w.detour == nil && w.confirmed.Before(t)
}

func (w write) keys() []string {
	if w.kind == kindPair {
		return []string{w.key, w.key + twin}
	}
	return []string{w.key}
}

func (w write) String() string {
	return fmt.Sprintf("%s (version %d, confirmed at %s)", w.key, w.version, w.confirmed.Format(clock))
}

// state is the contents of the workload's keyspaces.
type state map[string]row

type row struct {
	value   string
	version uint64
}

func (s state) has(key string) bool { _, ok := s[key]; return ok }

// ledger lists all writes in the order in which they were sent.
type ledger struct {
	mu      sync.Mutex
	writes  []write
	detours []*detour
}

// record calls send with a new key. After an error, the write may or may not be applied.
func (l *ledger) record(kind string, send func(key string) (version uint64, err error)) error {
	l.mu.Lock()
	i := len(l.writes)
	w := write{kind: kind, key: fmt.Sprint(kind, i), sent: time.Now()}
	l.writes = append(l.writes, w)
	l.mu.Unlock()
	version, err := send(w.key)
	if w.ended = time.Now(); err == nil {
		w.confirmed, w.version = w.ended, version
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writes[i] = w
	return err
}

func (l *ledger) all() []write {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.writes)
}

// learn takes note of a state of the cluster: a write that was read must stay, and a missing write
// that was in flight during the detour, if there was one, belongs to that detour.
func (l *ledger) learn(s state, d *detour) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.writes {
		switch w := &l.writes[i]; {
		case s.has(w.key) && w.version == 0:
			w.confirmed, w.version = time.Now(), s[w.key].version
		case !s.has(w.key) && d != nil && !w.endedBefore(d.began) && w.sent.Before(d.ended):
			w.detour = d
		}
	}
}

// missing returns the writes that were confirmed before t, and that s lacks in whole or in part.
func (l *ledger) missing(s state, t time.Time) []write {
	return slices.DeleteFunc(l.all(), func(w write) bool {
		return !w.confirmedBefore(t) || !slices.ContainsFunc(w.keys(), func(key string) bool { return !s.has(key) })
	})
}

// existed returns an error unless each keyspace in s is a prefix of one history.
func (l *ledger) existed(s state) error {
	all := l.all()
	known := map[string]bool{}
	newest := map[bool]write{} // by whether the keyspace is the revisioned one
	var astray write
	for _, w := range all {
		if w.kind == kindPair && s.has(w.key) != s.has(w.key+twin) {
			return fmt.Errorf("it has half of the transaction %v", w)
		}
		if known[w.key] = true; !s.has(w.key) {
			continue
		}
		if w.detour != nil {
			astray = w
		} else if w.version > newest[w.kind == kindEtcd].version {
			newest[w.kind == kindEtcd] = w
		}
	}
	for key, row := range s {
		if !known[strings.TrimSuffix(key, twin)] || row.value != valueOf(key) {
			return fmt.Errorf("it has %s=%q, which nobody wrote to this cluster", key, row.value)
		}
	}
	for _, w := range all {
		if later := newest[w.kind == kindEtcd]; !s.has(w.key) && w.detour == nil && w.version != 0 && w.version < later.version {
			return fmt.Errorf("it lacks %v, but has the later %v", w, later)
		}
		if d := astray.detour; d != nil && s.has(w.key) && w.detour != d && w.sent.After(d.image.ended) {
			return fmt.Errorf("it mixes %v of a rolled-back node with %v, which that node never had", astray, w)
		}
	}
	return nil
}

// existedAt returns an error unless s is the state at a timestamp. The revisioned keyspace has every
// write that was acknowledged at least lag before it.
func (l *ledger) existedAt(s state, timestamp uint64, lag time.Duration) error {
	var reached time.Time // the timestamp was allocated after this time
	for _, w := range l.all() {
		if w.kind == kindEtcd || w.version == 0 || w.detour != nil {
			continue
		}
		if s.has(w.key) && w.version > timestamp {
			return fmt.Errorf("it has the later write %v", w)
		} else if s.has(w.key) {
			reached = w.sent
		} else if w.version <= timestamp && !l.mayHaveForked(s, w) {
			return fmt.Errorf("it lacks the earlier write %v", w)
		}
	}
	for _, w := range l.missing(s, reached) {
		if w.kind != kindEtcd || w.confirmedBefore(reached.Add(-lag)) {
			return fmt.Errorf("it lacks the earlier write %v", w)
		}
	}
	return l.existed(s)
}
