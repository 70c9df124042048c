package conformance

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// The model follows the manual, and shares no code with kvd. It takes only the timestamps of
// commits from the cluster.

const (
	keyBytesMax = 8 << 10
	newest      = ^uint64(0)
)

// millis returns the Unix time of a timestamp.
func millis(stamp uint64) int64 { return int64(stamp >> 18) }

// cell is one version of a key.
type cell struct {
	exists  bool
	value   data
	version uint64 // 0 until the commit
	ttl     int64  // milliseconds from the commit, which turns it into ends
	ends    int64  // Unix milliseconds
	lease   int64
	expired bool // the cluster has deleted the key
}

// after returns the cell after a write. It returns false for an addition to something else than an
// integer.
func (old cell) after(w call) (cell, bool) {
	next := cell{exists: true, value: w.Value, ttl: w.TTL, lease: w.Lease}
	switch w.Op {
	case "delete", "delete_range":
		return cell{}, true
	case "renew":
		next.value, next.lease = old.value, old.lease
	case "add":
		n, err := strconv.ParseInt(string(old.value), 10, 64)
		if old.exists && err != nil {
			return old, false
		}
		next.value = data(strconv.FormatInt(n+w.Delta, 10))
	}
	if w.Keep || w.Op == "add" && !w.NoTTL && w.TTL == 0 && w.Lease == 0 {
		next.lease = cmp.Or(w.Lease, old.lease)
		if old.expires() {
			next.ttl, next.ends = old.ttl, old.ends
		}
	}
	return next, true
}

func (old cell) expires() bool { return old.ttl != 0 || old.ends != 0 }

// meets reports whether the condition of a write holds.
func (old cell) meets(w call) bool {
	switch w.If {
	case "absent":
		return !old.exists
	case "exists":
		return old.exists
	case "version":
		return old.exists && old.version == w.IfVersion
	case "value":
		return old.exists && old.value == w.IfValue
	case "between":
		n, _ := strconv.ParseInt(string(old.value), 10, 64) // a missing counter is 0
		return w.Min <= n && n <= w.Max
	}
	return true
}

// ranged reports whether the call refers to a range instead of single keys.
func (c call) ranged() bool {
	return slices.Contains([]string{"scan", "count", "list", "watch", "delete_range", "estimate_size"}, c.Op)
}

// keys returns the single keys to which the call refers.
func (c call) keys() []data {
	if c.Op == "get" || c.ranged() {
		return c.Keys
	}
	return []data{c.Key}
}

// covers reports whether the call refers to a key.
func (c call) covers(key data) bool {
	if c.ranged() {
		return strings.HasPrefix(string(key), string(c.Prefix)) && c.Start <= key && (c.End == "" || key < c.End)
	}
	return slices.Contains(c.keys(), key)
}

// space is a keyspace from its creation to its drop.
type space struct {
	name       string
	keys       []data          // all keys that the program may write, in order
	versions   map[data][]cell // oldest first
	stamps     []uint64        // of all commits
	restricted bool            // the user may write only the prefix "a", and also read the prefix "m"
	dropped    bool
}

// place is a key of a keyspace.
type place struct {
	space *space
	key   data
}

// refusals returns the errors that a call deserves whatever the keyspace contains.
func (s *space) refusals(c call, writes bool) (kinds []string) {
	granted := func(key data) bool { return key != "" && (key[0] == 'a' || key[0] == 'm' && !writes) }
	allowed := !c.ranged() || granted(c.Prefix) || granted(c.Start) && c.End != "" && c.End[0] == c.Start[0]
	for _, key := range c.keys() {
		allowed = allowed && granted(key)
		if key == "" {
			kinds = append(kinds, "invalid")
		} else if len(key) > keyBytesMax {
			kinds = append(kinds, "limit")
		}
	}
	if s.restricted && !allowed {
		kinds = append(kinds, "denied")
	}
	return kinds
}

// cell returns a key as of a timestamp, with uncommitted writes applied in order.
func (s *space) cell(key data, at uint64, writes ...call) (found cell) {
	for _, v := range s.versions[key] {
		if v.version <= at {
			found = v
		}
	}
	for _, w := range s.writesTo(key, writes) {
		found, _ = found.after(w)
	}
	return found
}

func (s *space) writesTo(key data, writes []call) []call {
	return slices.DeleteFunc(slices.Clone(writes), func(w call) bool { return w.Op == "check" || w.Keyspace != s.name || !w.covers(key) })
}

// store adds a committed version.
func (s *space) store(key data, v cell, stamp uint64) {
	if v.version = stamp; v.ttl != 0 {
		v.ttl, v.ends = 0, millis(stamp)+v.ttl
	}
	s.versions[key], s.stamps = append(s.versions[key], v), append(s.stamps, stamp)
}

// read returns the rows of a get, a scan, a count or a listing.
func (s *space) read(c call, at uint64, writes ...call) (rows []row) {
	keys := c.Keys
	if c.ranged() {
		keys = s.keys
	}
	for _, key := range keys {
		v := s.cell(key, at, writes...)
		if !v.exists || !c.covers(key) {
			continue
		}
		r := row{Key: key, Value: v.value, Version: v.version}
		if c.KeysOnly {
			r.Value = ""
		}
		if c.Expiry {
			r.Expires = v.ends
		}
		if i := strings.IndexByte(string(key[len(c.Prefix):]), '/'); c.Op == "list" && i >= 0 {
			if r = (row{Key: key[:len(c.Prefix)+i+1], IsPrefix: true}); slices.Contains(rows, r) {
				continue
			}
		}
		rows = append(rows, r)
	}
	if c.Reverse {
		slices.Reverse(rows)
	}
	return first(rows, c.Limit)
}

// first returns at most n rows, or all if n is 0.
func first(rows []row, n int) []row { return rows[:min(len(rows), cmp.Or(n, len(rows)))] }

// history returns the versions of a key up to a timestamp, newest first.
func (s *space) history(key data, at uint64) (rows []row) {
	for _, v := range slices.Backward(s.versions[key]) {
		if v.version <= at {
			rows = append(rows, row{Value: v.value, Version: v.version, Deleted: !v.exists})
		}
	}
	return rows
}

// events returns the changes to a range after a timestamp, ordered by commit and then by key.
func (s *space) events(c call, after uint64) (rows []row) {
	for _, key := range slices.Sorted(maps.Keys(s.versions)) {
		var prev cell
		for _, v := range s.versions[key] {
			if v.version > after && c.covers(key) {
				rows = append(rows, row{Key: key, Value: v.value, Version: v.version, Deleted: !v.exists, Expired: v.expired, HasPrev: prev.exists, Prev: prev.value})
			}
			prev = v
		}
	}
	slices.SortStableFunc(rows, func(a, b row) int { return cmp.Compare(a.Version, b.Version) })
	return rows
}

// certainty says whether something counts toward a conflict. The manual leaves a few cases open,
// such as the deletion of a missing key, or a scan over a key that the transaction has overwritten.
type certainty int

const (
	never certainty = iota
	perhaps
	surely
)

// footprint is a set of keys that were read or changed. A range stands for all keys of the program
// that lie in it, whether or not they exist.
type footprint map[place]certainty

func (f footprint) note(p place, c certainty) { f[p] = max(f[p], c) }

// conflicts reports whether any of the keys that were read has changed.
func (f footprint) conflicts(changed footprint) (c certainty) {
	for p, read := range f {
		c = max(c, min(read, changed[p]))
	}
	return c
}
