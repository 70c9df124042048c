package transfer

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/cmd/kvcli/literal"
	"github.com/kvd-db/kvd/cmd/kvcli/store"
	"github.com/kvd-db/kvd/etcdfile"
	"github.com/kvd-db/kvd/kv"
)

// History is an etcd snapshot file that has been read completely and found to be importable.
type History struct {
	Newest  kv.Revision
	Changes int64
	Leases  []kv.LeaseState // each lease with the keys attached to it
	// End, if set, may modify the last page just before it is sent. Newest is then updated from
	// that page.
	End func(ctx context.Context, last *kv.Import) error

	file *etcdfile.File
}

// refusedNamesMax is the maximum number of oversized keys that an error lists.
const refusedNamesMax = 10

// ReadHistory reads and validates the whole file before anything is written. It keeps the keys that
// have a lease in memory. The options are the same as for ImportHistory.
func ReadHistory(ctx context.Context, f *etcdfile.File, o Options) (*History, error) {
	h := &History{Newest: max(f.Compacted, 1), file: f}
	r := newRunner(o)
	defer r.reportProgress()()
	r.meter.start()
	leased := map[string]kv.LeaseID{}
	var refused refusals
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
		r.meter.success(len(c.Value))
		refused.check(c)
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
	return h, h.readLeases(leased)
}

// readLeases reads the leases and attaches their keys. As in etcd, a key may refer to a lease that
// no longer exists.
func (h *History) readLeases(leased map[string]kv.LeaseID) error {
	keys := map[kv.LeaseID][]kv.Key{}
	for k, l := range leased {
		keys[l] = append(keys[l], kv.Key(k))
	}
	for l, err := range h.file.Leases() {
		if err != nil {
			return err
		}
		l.Keys = keys[l.ID]
		slices.SortFunc(l.Keys, func(a, b kv.Key) int { return cmp.Compare(string(a), string(b)) })
		h.Leases = append(h.Leases, l)
	}
	return nil
}

// refusals collects the keys that exceed kvd's limits.
type refusals struct {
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
	if r.count++; r.count <= refusedNamesMax {
		const shown = 64
		name := literal.Format(c.Key[:min(len(c.Key), shown)])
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
	return kv.Errorf(kv.Limit, "nothing was written, because some keys exceed kvd's limits: %s. Delete them in etcd, compact it, and save another snapshot", text)
}

// A page is sent when it reaches either limit. A revision is split across pages only if it does not
// fit in one commit, which happens with very large deletions.
const (
	pageBytes = 4 << 20
	pageKeys  = 10_000
)

// ImportHistory writes a history into a revisioned keyspace that has never been written to.
func ImportHistory(ctx context.Context, s store.Historian, h *History, o Options) (Summary, error) {
	r := newRunner(o)
	stop := r.reportProgress()
	r.meter.start()
	err := r.importHistory(ctx, s, h)
	stop()
	return r.meter.finish(err != nil), err
}

func (r *runner) importHistory(ctx context.Context, s store.Historian, h *History) error {
	p := historyPage{Import: kv.Import{ID: rand.Uint64(), First: true}}
	for c, err := range h.file.Changes() {
		if err != nil {
			return err
		}
		if len(c.Key) == 0 {
			continue
		}
		if p.full(c) {
			if err := r.send(ctx, s, &p); err != nil {
				return err
			}
		}
		p.add(c)
	}
	if err := r.send(ctx, s, &p); err != nil {
		return err
	}
	for i := range h.Leases {
		l := &h.Leases[i]
		for first := true; first || len(l.Keys) > 0; first = false {
			n := min(len(l.Keys), pageKeys)
			p.Leases = append(p.Leases, kv.LeaseState{ID: l.ID, TTL: l.TTL, Keys: l.Keys[:n]})
			l.Keys = l.Keys[n:]
			if p.keys += n + 1; p.keys >= pageKeys {
				if err := r.send(ctx, s, &p); err != nil {
					return err
				}
			}
		}
	}
	if err := r.send(ctx, s, &p); err != nil {
		return err
	}
	last := &kv.Import{ID: p.ID, Newest: h.Newest, Compacted: h.file.Compacted}
	if h.End != nil {
		if err := h.End(ctx, last); err != nil {
			return err
		}
		h.Newest = last.Newest
	}
	return r.end(ctx, s, last)
}

// historyPage is an import page under construction.
type historyPage struct {
	kv.Import
	bytes, keys int
}

// full reports whether the page must be sent before c is added.
func (p *historyPage) full(c *kv.Change) bool {
	n := len(p.Changes)
	switch {
	case n == 0:
		return false
	case n == kv.CommitKeysMax || p.bytes+len(c.Key)+len(c.Value) > kv.CommitBytesMax:
		return true
	}
	return (n >= pageKeys || p.bytes >= pageBytes) && p.Changes[n-1].ModRevision != c.ModRevision
}

func (p *historyPage) add(c *kv.Change) {
	own := *c
	both := append(append(make([]byte, 0, len(c.Key)+len(c.Value)), c.Key...), c.Value...)
	own.Key, own.Value = both[:len(c.Key):len(c.Key)], both[len(c.Key):]
	p.Changes = append(p.Changes, own)
	p.bytes += len(both)
}

// send sends a page, retrying until it is known to be written, and resets p. Writing a page twice
// is harmless.
func (r *runner) send(ctx context.Context, s store.Historian, p *historyPage) error {
	for retry := (retries{until: time.Now().Add(r.options.RetryFor)}); ; {
		err := r.attempt(ctx, func(ctx context.Context) error { return s.ImportHistory(ctx, &p.Import) })
		if err == nil {
			break
		}
		if !retryable(err) && kv.KindOf(err) != kv.Ambiguous || !r.wait(ctx, &retry) {
			return err
		}
	}
	r.meter.successes(int64(len(p.Changes)), int64(p.bytes))
	*p = historyPage{Import: kv.Import{ID: p.ID}}
	return nil
}

// end sends the last page. That page makes the keyspace available, so it must not be written twice.
// Before a retry, end checks the keyspace's state to see whether the page arrived.
func (r *runner) end(ctx context.Context, s store.Historian, last *kv.Import) error {
	for retry := (retries{until: time.Now().Add(r.options.RetryFor)}); ; {
		err := r.attempt(ctx, func(ctx context.Context) error {
			if retry.tries > 0 {
				if at, err := s.History(ctx); err != nil || !at.State.Importing && at.Revision >= last.Newest {
					return err
				}
			}
			return s.ImportHistory(ctx, last)
		})
		if err == nil || !retryable(err) && kv.KindOf(err) != kv.Ambiguous || !r.wait(ctx, &retry) {
			return err
		}
	}
}
