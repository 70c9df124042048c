// Package importer turns etcd's database file into the pages of a kv.Import. kvcli uses it to
// import a snapshot, and kvd to take over the data directory of an etcd member.
package importer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/internal/etcd/snapshot"
	"github.com/kvd-db/kvd/kv"
)

// History summarizes a file that has been read completely and found to be importable.
type History struct {
	Newest  kv.Revision
	Changes int64
	Leases  []kv.LeaseState // each lease with the keys attached to it
}

// Read validates the whole file, and calls progress with the size of each value. It keeps the keys
// that have a lease in memory. quote formats a key for an error message.
func Read(
	ctx context.Context, f *snapshot.File, quote func([]byte) string, progress func(bytes int),
) (*History, error) {
	h := &History{Newest: max(f.Compacted, 1)}
	leased := map[string]kv.LeaseID{}
	refused := refusals{quote: quote}
	for c, err := range f.Changes() {
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return nil, err
		}
		h.Newest = c.ModRevision
		if len(c.Key) == 0 {
			continue
		}
		h.Changes++
		progress(len(c.Value))
		refused.check(c)
		// The changes come in revision order, so a key ends up with the lease of its last one.
		if c.Lease != 0 {
			leased[string(c.Key)] = c.Lease
		} else if len(leased) > 0 {
			delete(leased, string(c.Key))
		}
	}
	h.Newest = max(h.Newest, f.Compacted)
	if err := refused.error(); err != nil {
		return nil, err
	}
	return h, h.readLeases(f, leased)
}

// readLeases reads the leases and attaches their keys. As in etcd, a key may refer to a lease that
// no longer exists.
func (h *History) readLeases(f *snapshot.File, leased map[string]kv.LeaseID) error {
	keys := map[kv.LeaseID][]kv.Key{}
	for k, l := range leased {
		keys[l] = append(keys[l], kv.Key(k))
	}
	for l, err := range f.Leases() {
		if err != nil {
			return err
		}
		l.Keys = keys[l.ID]
		slices.SortFunc(l.Keys, func(a, b kv.Key) int { return cmp.Compare(string(a), string(b)) })
		h.Leases = append(h.Leases, l)
	}
	return nil
}

// refusedNamesMax is the maximum number of oversized keys that an error lists.
const refusedNamesMax = 10

// refusals collects the keys that exceed kvd's limits.
type refusals struct {
	quote func([]byte) string
	last  string
	count int
	names []string
}

func (r *refusals) check(c *kv.Change) {
	why := ""
	switch {
	case len(c.Key) > kv.KeyBytesMax:
		why = fmt.Sprintf("has %d bytes, but keys are limited to %d", len(c.Key), kv.KeyBytesMax)
	case len(c.Value) > kv.ValueBytesMax:
		why = fmt.Sprintf("has a value of %d bytes, the limit is %d", len(c.Value), kv.ValueBytesMax)
	}
	if why == "" || r.last == string(c.Key) {
		return
	}
	r.last = string(c.Key)
	r.count++
	if r.count <= refusedNamesMax {
		const shown = 64
		name := r.quote(c.Key[:min(len(c.Key), shown)])
		if len(c.Key) > shown {
			name += "..."
		}
		r.names = append(r.names, fmt.Sprintf("%s at revision %d %s", name, c.ModRevision, why))
	}
}

func (r *refusals) error() error {
	if r.count == 0 {
		return nil
	}
	text := strings.Join(r.names, "; ")
	if more := r.count - len(r.names); more > 0 {
		text += fmt.Sprintf("; and %d more", more)
	}
	return kv.Errorf(kv.Limit, "nothing was written, because some keys exceed kvd's limits: %s. Delete them in etcd, compact it, and try again", text)
}
