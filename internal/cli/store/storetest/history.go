package storetest

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// history records the import into a keyspace.
type history struct {
	pages     []kv.Import
	newest    kv.Revision
	importing bool
}

// Pages returns the pages imported into a keyspace since it was created.
func (c *cluster) Pages(keyspace string) []kv.Import {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.history(keyspace).pages
}

func (c *cluster) history(keyspace string) *history {
	h := c.histories[keyspace]
	if h == nil {
		h = &history{newest: 1}
		c.histories[keyspace] = h
	}
	return h
}

// History returns the revision and the import state that ImportHistory has set.
func (f *Fake) History(ctx context.Context) (*kv.RevisedAnswer, error) {
	if _, err := f.enter(ctx, "history", nil); err != nil {
		return nil, err
	}
	defer f.mu.Unlock()
	if f.data[f.keyspace] == nil {
		return nil, kv.Errorf(kv.NotFound, "keyspace %q does not exist", f.keyspace)
	}
	h := f.history(f.keyspace)
	return &kv.RevisedAnswer{Revision: h.newest, State: &kv.KeyspaceState{Importing: h.importing}}, nil
}

// ImportHistory only records the page, for Pages. It fails if an earlier import has already
// advanced the keyspace's revision.
func (f *Fake) ImportHistory(ctx context.Context, page *kv.Import) error {
	if _, err := f.enter(ctx, "import", nil); err != nil {
		return err
	}
	defer f.mu.Unlock()
	h := f.history(f.keyspace)
	if !h.importing && h.newest != 1 {
		return kv.Errorf(kv.Exists, "the keyspace is at revision %d", h.newest)
	}
	h.pages = append(h.pages, *page)
	h.importing, h.newest = page.Newest == 0, max(page.Newest, 1)
	return nil
}
