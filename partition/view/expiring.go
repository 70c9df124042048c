package view

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// ExpiringKeysMax limits the keys of one ExpiringPage, and so those of one expiry.
const ExpiringKeysMax = 1000

// ExpiringPage is the result of a Search or of Lifetimes.
type ExpiringPage struct {
	Found  []mvcc.Expiring // newest versions, of which Lifetimes also lists those that do not expire
	Resume kv.Key          // where a Search continues, or nil
	// Later is set in the last page of a Search for TTLs if the partition may have some that end after To.
	Later bool
}

// uncached is embedded by a Look that needs the engine, and that writers may be waiting for.
type uncached struct{}

func (uncached) Length() Length { return Long }

func (uncached) ExecuteCached(*Task, mvcc.Newest) (*Result, bool) { return nil, false }

// Search is a Look that reads one page of the lifetime index.
type Search struct {
	uncached
	mvcc.ExpiringArgs
	Whole kv.Span // the span of the first page
}

// Execute implements Look.
func (s *Search) Execute(_ *Task, r *mvcc.Reader) *Result {
	const examinedMax = 50 * ExpiringKeysMax // a few milliseconds
	a, page := s.ExpiringArgs, &ExpiringPage{}
	a.Examined = examinedMax
	var err error
	page.Resume, err = r.FindExpiring(a, func(x mvcc.Expiring) bool {
		page.Found = append(page.Found, x)
		return len(page.Found) < ExpiringKeysMax
	})
	if err == nil && page.Resume == nil && a.Leased == nil {
		page.Later, err = r.MayExpireAfter(s.Whole, a.To)
	}
	if err != nil {
		return Failed(err)
	}
	return &Result{Found: page}
}

// Lifetimes is a Look that reads the lifetimes of the newest versions of keys.
type Lifetimes struct {
	uncached
	Keys []kv.Key
}

// Length implements Look.
func (l *Lifetimes) Length() Length {
	if len(l.Keys) <= CachedKeysMax {
		return Short
	}
	return Long
}

// Execute implements Look.
func (l *Lifetimes) Execute(_ *Task, r *mvcc.Reader) *Result {
	page := &ExpiringPage{Found: make([]mvcc.Expiring, len(l.Keys))}
	for i, k := range l.Keys {
		var err error
		if page.Found[i], err = r.LifetimeOf(k); err != nil {
			return Failed(err)
		}
	}
	return &Result{Found: page}
}

// adoptedBytesMax limits the values of one Adoption that has several.
const adoptedBytesMax = 4 << 20

// Adoption is a Look that evaluates writes with kv.LifeAdopt. Its result is a list of mvcc.Changed: the
// versions that are still the newest, with their new lifetimes.
type Adoption struct {
	uncached
	Writes []kv.Write
}

// Execute implements Look.
func (a *Adoption) Execute(_ *Task, r *mvcc.Reader) *Result {
	var adopted []mvcc.Changed
	bytes := 0
	for i := range a.Writes {
		w := &a.Writes[i]
		v, _, err := r.Get(w.Key, mvcc.MaxTimestamp)
		if err != nil {
			return Failed(err)
		}
		life := w.Life.After(v.Life)
		if v.Timestamp != w.Expect.Version || v.Tombstone || life == v.Life {
			continue
		}
		bytes += len(v.Value)
		if bytes > adoptedBytesMax && len(adopted) > 0 {
			return Failed(kv.LimitError("the size of the adopted values in bytes", adoptedBytesMax, int64(bytes),
				"adopt fewer keys at once"))
		}
		v.Life = life
		adopted = append(adopted, mvcc.Changed{Key: w.Key, Version: v})
	}
	return &Result{Found: adopted}
}
