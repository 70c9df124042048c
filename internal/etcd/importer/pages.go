package importer

import (
	"github.com/kvd-db/kvd/internal/etcd/snapshot"
	"github.com/kvd-db/kvd/kv"
)

// A page is sent when it reaches either limit. A revision is split across pages only if it does not
// fit in one commit, which happens with very large deletions.
const (
	pageBytes = 4 << 20
	pageKeys  = 10_000
)

// Send calls send with every page of the import id except the last, and with the size of the page's
// keys and values. The caller ends the import with a page that sets Newest and Compacted.
func Send(f *snapshot.File, leases []kv.LeaseState, id uint64, send func(p *kv.Import, bytes int) error) error {
	p := &page{Import: kv.Import{ID: id, First: true}}
	flush := func() error {
		full := p
		p = &page{Import: kv.Import{ID: id}}
		return send(&full.Import, full.bytes)
	}
	for c, err := range f.Changes() {
		if err != nil {
			return err
		}
		if len(c.Key) == 0 {
			continue
		}
		if p.full(c) {
			if err := flush(); err != nil {
				return err
			}
		}
		p.add(c)
	}
	if err := flush(); err != nil {
		return err
	}
	for _, l := range leases {
		// A lease with many keys is repeated with a part of them each time. One without keys is
		// sent once.
		for first := true; first || len(l.Keys) > 0; first = false {
			n := min(len(l.Keys), pageKeys)
			p.Leases = append(p.Leases, kv.LeaseState{ID: l.ID, TTL: l.TTL, Keys: l.Keys[:n]})
			l.Keys = l.Keys[n:]
			p.keys += n + 1
			if p.keys >= pageKeys {
				if err := flush(); err != nil {
					return err
				}
			}
		}
	}
	return flush()
}

// page is an import page under construction.
type page struct {
	kv.Import
	bytes, keys int
}

// full reports whether the page must be sent before c is added.
func (p *page) full(c *kv.Change) bool {
	n := len(p.Changes)
	switch {
	case n == 0:
		return false
	case n == kv.CommitKeysMax || p.bytes+len(c.Key)+len(c.Value) > kv.CommitBytesMax:
		return true
	}
	return (n >= pageKeys || p.bytes >= pageBytes) && p.Changes[n-1].ModRevision != c.ModRevision
}

// add copies c into the page, because File.Changes reuses its memory.
func (p *page) add(c *kv.Change) {
	own := *c
	both := append(append(make([]byte, 0, len(c.Key)+len(c.Value)), c.Key...), c.Value...)
	own.Key = both[:len(c.Key):len(c.Key)]
	own.Value = both[len(c.Key):]
	p.Changes = append(p.Changes, own)
	p.bytes += len(both)
}
