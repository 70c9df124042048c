package dial

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

const (
	// lookupTimeout is how long a dial waits for a lookup before it uses the last result. It is well below
	// the timeouts of the callers.
	lookupTimeout = 200 * time.Millisecond
	// lookupMax ends a lookup that the resolver's own timeouts have not ended. It leaves time for
	// several dead name servers and search domains.
	lookupMax = 2 * time.Minute
	// entriesMax bounds a table, and exceeds the number of nodes in any cluster.
	entriesMax = 4096
)

// A table runs at most one lookup per key at a time, and keeps the last result for each key.
type table[T any] struct {
	query func(ctx context.Context, key string) ([]T, error)

	mu      sync.Mutex
	entries map[string]*entry[T]
}

type entry[T any] struct {
	record[T]
	pending *lookup[T] // nil if no lookup is running
	last    *lookup[T] // the latest finished lookup, or nil
	used    time.Time  // zero for a loaded entry that nobody has asked for
}

// A record is the part of an entry that outlasts the process.
type record[T any] struct {
	Values  []T  `json:"values"`            // from the last successful lookup; never modified in place
	Missing bool `json:"missing,omitempty"` // a name server has since reported that the key does not exist
}

// A lookup is one query of the resolver.
type lookup[T any] struct {
	began time.Time
	done  chan struct{} // closed when the fields below are valid

	ended  time.Time
	values []T
	err    error
}

func newTable[T any](query func(context.Context, string) ([]T, error)) *table[T] {
	return &table[T]{query: query, entries: map[string]*entry[T]{}}
}

// resolve returns at least one value for a key, or an error. If it returns the last result because a
// lookup is slow, it also returns that lookup.
//
// The last result also replaces "no such host". A name server that is starting may report that, and
// so may the resolver if only one of its search domains fails.
func (t *table[T]) resolve(ctx context.Context, key string) ([]T, *lookup[T], error) {
	e := t.refresh(key)
	l := e.pending
	var overdue <-chan time.Time
	if len(e.Values) > 0 {
		// The previous lookup was slow, so this one probably is too. Waiting for it would delay
		// every connection by lookupTimeout.
		if e.last != nil && e.last.ended.Sub(e.last.began) > lookupTimeout {
			return e.Values, l, nil
		}
		overdue = time.After(time.Until(l.began.Add(lookupTimeout)))
	}
	select {
	case <-overdue:
		return e.Values, l, nil
	case <-ctx.Done():
		return nil, nil, unanswered(key, ctx.Err())
	case <-l.done:
	}
	if l.err != nil && len(e.Values) > 0 {
		return e.Values, nil, nil
	}
	return l.values, nil, l.err
}

func unanswered(key string, cause error) error {
	return &net.DNSError{
		Name: key, Err: "the name server has not responded", UnwrapErr: cause,
		IsTimeout: errors.Is(cause, context.DeadlineExceeded),
	}
}

// peek returns a copy of a key's entry, which is zero if there is none.
func (t *table[T]) peek(key string) entry[T] {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[key]; e != nil {
		return *e
	}
	return entry[T]{}
}

// refresh starts a lookup of a key unless one is running, and returns a copy of the key's entry.
func (t *table[T]) refresh(key string) entry[T] {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entry(key)
	e.used = time.Now()
	t.start(key, e)
	return *e
}

// start starts a lookup unless one is running. t.mu must be held.
func (t *table[T]) start(key string, e *entry[T]) {
	if e.pending == nil {
		e.pending = &lookup[T]{began: time.Now(), done: make(chan struct{})}
		go t.run(key, e, e.pending)
	}
}

// run performs a lookup. No caller can cancel it, so that attempts with short timeouts eventually
// profit from a slow lookup.
func (t *table[T]) run(key string, e *entry[T], l *lookup[T]) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupMax)
	defer cancel()
	values, err := t.query(ctx, key)
	if len(values) > 0 {
		err = nil // a reverse lookup reports malformed names beside the others
	} else if err == nil {
		err = &net.DNSError{Name: key, Err: "no such host", IsNotFound: true}
	}
	l.values = values
	l.err = err
	l.ended = time.Now()

	t.mu.Lock()
	defer t.mu.Unlock()
	e.pending = nil
	e.last = l
	if err == nil {
		e.record = record[T]{Values: values}
	} else if dns, ok := errors.AsType[*net.DNSError](err); ok && dns.IsNotFound {
		e.Missing = true
	}
	close(l.done)
}

// entry returns the entry of a key, which it creates if necessary. t.mu must be held.
func (t *table[T]) entry(key string) *entry[T] {
	e := t.entries[key]
	if e == nil {
		if len(t.entries) >= entriesMax {
			t.evict()
		}
		e = &entry[T]{}
		t.entries[key] = e
	}
	return e
}

// evict removes the least recently used entry. t.mu must be held.
func (t *table[T]) evict() {
	var key string
	var oldest *entry[T]
	for k, e := range t.entries {
		if oldest == nil || e.used.Before(oldest.used) {
			key, oldest = k, e
		}
	}
	delete(t.entries, key)
}

// records returns what is worth keeping. That excludes keys that no longer exist and are not in use.
func (t *table[T]) records() map[string]record[T] {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := map[string]record[T]{}
	for key, e := range t.entries {
		if len(e.Values) > 0 && (!e.Missing || !e.used.IsZero()) {
			all[key] = e.record
		}
	}
	return all
}

// restore adds the records whose keys have no values yet. It starts their lookups, so that a process
// that needs the keys one after another waits for a slow name server only once.
func (t *table[T]) restore(records map[string]record[T]) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key, r := range records {
		if e := t.entry(key); len(e.Values) == 0 {
			e.Values = r.Values
			e.Missing = e.Missing || r.Missing
			t.start(key, e)
		}
	}
}
