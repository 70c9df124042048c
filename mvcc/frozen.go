package mvcc

import (
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// frozen holds the view that readers get during an ingestion (rule S17). Pebble excises the old keys
// before it publishes the new ones, so an iterator that is opened in between has neither. The frozen
// view is recent enough, because no later commit returns before the ingestion does.
type frozen struct {
	mu      sync.RWMutex     // read-locked while an iterator is opened
	cloning sync.Mutex       // an iterator is not safe for concurrent use
	it      *pebble.Iterator // nil outside an ingestion
}

// open returns an iterator for a new view. A view of the flushed state reads only replica states, which
// are never excised.
func (f *frozen) open(db *pebble.DB, o *pebble.IterOptions) (*pebble.Iterator, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.it == nil || o.OnlyReadGuaranteedDurable {
		return db.NewIter(o)
	}
	f.cloning.Lock()
	defer f.cloning.Unlock()
	return f.it.Clone(pebble.CloneOptions{})
}

// freeze makes new views show the current state until thaw is called.
func (f *frozen) freeze(db *pebble.DB) (err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.it, err = db.NewIter(nil)
	return wrapError("opening a reader", err)
}

func (f *frozen) thaw() {
	f.mu.Lock()
	it := f.it
	f.it = nil
	f.mu.Unlock()
	_ = it.Close() // it has read nothing, so it has no error
}
