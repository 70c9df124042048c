package check

import (
	"cmp"
	"fmt"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Lifetime is what the expiry index of cluster version 12 records for a value. A zero field does not apply.
type Lifetime struct {
	TTL   time.Duration
	Lease kv.LeaseID
	Lost  bool // the client died before correcting the index entry, so expiry may be late
}

// Ends reports whether the value ever expires. A nil Lifetime never does.
func (f *Lifetime) Ends() bool { return f != nil && (f.TTL != 0 || f.Lease != 0) }

// of returns the lifetime of the version that has the value. f may be nil.
func (f *Lifetime) of(version kv.Timestamp) kv.Lifetime {
	if f == nil {
		return kv.Lifetime{}
	}
	return kv.Lifetime{TTL: f.TTL, Lease: f.Lease}.Of(version)
}

// KeyVersion identifies a version.
type KeyVersion struct {
	Key string
	At  kv.Timestamp
}

// Reported is the lifetime that a read has returned for a version.
type Reported struct {
	KeyVersion
	Life kv.Lifetime
}

// Expiring is the input for the checks of key expiry.
type Expiring struct {
	Keyspace kv.KeyspaceID               // the keyspace of the expiring keys
	Alive    map[kv.LeaseID]kv.Timestamp // a timestamp at which each lease had not ended yet
	Reported []Reported
	Shifts   []Shift

	Indexed  map[string]*Lifetime // by unique value, for the writes that used the index
	Removals map[kv.TxID]bool     // the commits of the index's sweepers
}

// removal is the deletion of a version because of its lifetime.
type removal struct {
	op   *Op
	key  string
	life kv.Lifetime
	at   kv.Timestamp
	by   Time // it was decided no later than this
}

// removals returns the expiries that leaders have logged, and the deletions by the index's sweepers.
func (x *Expiring) removals(h *History, l *Ledger) (all []removal) {
	for _, o := range h.Ops {
		for i := 0; o.Expiry && i < len(o.Change.Writes); i++ {
			w := &o.Change.Writes[i]
			all = append(all, removal{o, string(w.Key), w.Life.Lifetime, o.Timestamp, o.Call})
		}
	}
	commits := commitsByTimestamp(h, l)
	for _, key := range l.Keys() {
		versions := l.Versions(key)
		for i := 1; kv.Key(key).Keyspace() == x.Keyspace && i < len(versions); i++ {
			v, before := versions[i], versions[i-1]
			if o := commits[v.At]; o != nil && x.Removals[v.ID] && !before.Deleted {
				all = append(all, removal{o, key, x.Indexed[before.Value].of(before.At), v.At, o.Return})
			}
		}
	}
	return all
}

func (x *Expiring) leaseMayHaveEnded(r removal) bool {
	return r.life.Lease != 0 && x.Alive[r.life.Lease] < r.at
}

// commitsByTimestamp returns the commits that were acknowledged or are in the ledger.
func commitsByTimestamp(h *History, l *Ledger) map[kv.Timestamp]*Op {
	byID, commits := map[kv.TxID]*Op{}, map[kv.Timestamp]*Op{}
	for _, o := range h.Ops {
		if o.Kind != Commit {
			continue
		}
		byID[o.ID] = o
		if o.Result == Done && len(o.Change.Writes) > 0 {
			commits[o.Timestamp] = o
		}
	}
	for _, versions := range l.keys { // the order does not matter
		for _, v := range versions {
			if o := byID[v.ID]; o != nil {
				commits[v.At] = o
			}
		}
	}
	return commits
}

// Expired checks by timestamps that no version was removed before its lifetime had ended.
func Expired(h *History, x *Expiring, l *Ledger) []Finding {
	for _, r := range x.removals(h, l) {
		if (r.life.TTL == 0 || r.at < r.life.End()) && !x.leaseMayHaveEnded(r) {
			return []Finding{{Check: "nothing expires early", Key: r.key, Ops: []*Op{r.op}, Text: fmt.Sprintf(
				"%s was to live for %s, its lease lived after %d, and it was removed at %d",
				printable(r.key), lasting(r.life), uint64(x.Alive[r.life.Lease]), uint64(r.at))}}
		}
	}
	return nil
}

// Lifetimes checks that each version has the lifetime that its write demands, and that expiries and reads
// have reported the stored ones.
func Lifetimes(h *History, x *Expiring, l *Ledger) (findings []Finding) {
	want := func(key string, v Version, life kv.Lifetime, source string, o ...*Op) {
		if v.Life != life && len(findings) < findingsMax {
			findings = append(findings, Finding{Check: "lifetimes are kept", Key: key, Ops: o, Text: fmt.Sprintf(
				"%s lives for %s, but according to %s for %s", shown(key, v), lasting(v.Life), source, lasting(life))})
		}
	}
	commits := commitsByTimestamp(h, l)
	for _, key := range l.Keys() {
		for _, v := range l.Versions(key) {
			o := commits[v.At]
			if o == nil || v.At <= l.Complete {
				continue
			}
			switch w, _ := o.writeOf(key); {
			case w == nil: // Serial reports it
			case o.Expiry:
				want(key, l.before(key, v.At), w.Life.Lifetime, "its expiry", o)
			case w.Life.Mode == kv.LifeDefault && x.Indexed[v.Value] != nil:
				want(key, v, adoptedPart(x.Indexed[v.Value].of(v.At), v.Life), "the index", o)
			default:
				want(key, v, lifeAfter(w, l.before(key, v.At).Life, v.At), "its write", o)
			}
		}
	}
	for _, r := range x.Reported {
		if v, _ := l.at(r.Key, r.At); v.At == r.At {
			want(r.Key, v, r.Life, "a read")
		}
	}
	return findings
}

// adoptedPart returns the parts of an indexed lifetime that a stored one has too. The TTL and the lease are
// adopted separately, and only while their version is the newest.
func adoptedPart(indexed, stored kv.Lifetime) kv.Lifetime {
	if stored.TTL == 0 {
		indexed = kv.Lifetime{Lease: indexed.Lease}
	}
	if stored.Lease == 0 {
		indexed.Lease = 0
	}
	return indexed
}

// lifeAfter returns the lifetime of the version that a write makes at a timestamp. It restates rules T22 and T23,
// so that it shares no mistake with kv.LifeChange.After.
func lifeAfter(w *kv.Write, old kv.Lifetime, at kv.Timestamp) kv.Lifetime {
	own := w.Life.Of(at)
	switch mode := w.Life.Mode; {
	case mode == kv.LifeDefault && w.Kind == kv.WriteAdd:
		return old
	case mode == kv.LifeKeep && old.TTL != 0:
		return kv.Lifetime{TTL: old.TTL, Start: old.Start, Lease: cmp.Or(own.Lease, old.Lease)}
	case mode == kv.LifeKeep, mode == kv.LifeRenew:
		own.Lease = cmp.Or(own.Lease, old.Lease)
	}
	return own
}

func lasting(l kv.Lifetime) string {
	return fmt.Sprintf("%v from %d with lease %d", l.TTL, uint64(l.Start), l.Lease)
}
