package dial

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// patience is how long a lookup may take before the last known addresses are used instead. It is
	// well below the timeouts of the callers.
	patience = 200 * time.Millisecond
	// lookupMax ends a lookup that the resolver's own timeouts have not ended. It leaves time for
	// several dead name servers and search domains.
	lookupMax = 2 * time.Minute
	// namesMax bounds the table, and exceeds the number of nodes in any cluster.
	namesMax = 4096
)

// process is shared by all nodes and clients in the process, as the resolver is.
var process = newTable(func(ctx context.Context, name string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", name)
})

// table runs at most one lookup per name at a time, and keeps the last addresses of each name.
type table struct {
	query func(ctx context.Context, name string) ([]netip.Addr, error)

	mu      sync.Mutex
	entries map[string]*entry
}

type entry struct {
	ips     []netip.Addr // from the last successful lookup; never modified in place
	pending *lookup      // nil if no lookup is running
	slow    bool         // the last lookup took longer than patience
	used    time.Time
}

// A lookup is one query of the resolver. Its results are valid once done is closed.
type lookup struct {
	began time.Time
	done  chan struct{}
	ips   []netip.Addr
	err   error
}

func newTable(query func(context.Context, string) ([]netip.Addr, error)) *table {
	return &table{query: query, entries: map[string]*entry{}}
}

// resolve returns at least one address of a name, or an error. If it returns the last known addresses
// because a lookup is slow, it also returns that lookup.
//
// The last known addresses also replace "no such host". A name server that is starting may report
// that, and so may the resolver if only one of its search domains fails.
func (t *table) resolve(ctx context.Context, name string) ([]netip.Addr, *lookup, error) {
	e := t.refresh(name)
	l := e.pending
	var overdue <-chan time.Time
	if len(e.ips) > 0 {
		if e.slow {
			return e.ips, l, nil
		}
		overdue = time.After(time.Until(l.began.Add(patience)))
	}
	select {
	case <-overdue:
		return e.ips, l, nil
	case <-ctx.Done():
		return nil, nil, &net.DNSError{Name: name, Err: "no response from the name server yet", UnwrapErr: ctx.Err(), IsTimeout: ctx.Err() == context.DeadlineExceeded}
	case <-l.done:
	}
	if l.err != nil && len(e.ips) > 0 {
		return e.ips, nil, nil
	}
	return l.ips, nil, l.err
}

// refresh starts a lookup of a name unless one is running, and returns a copy of the name's entry.
func (t *table) refresh(name string) entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entry(name)
	if e.pending == nil {
		e.pending = &lookup{began: time.Now(), done: make(chan struct{})}
		go t.run(name, e, e.pending)
	}
	return *e
}

// run performs a lookup. No caller can cancel it, so that attempts with short timeouts eventually
// profit from a slow lookup.
func (t *table) run(name string, e *entry, l *lookup) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupMax)
	defer cancel()
	ips, err := t.query(ctx, name)
	if err == nil && len(ips) == 0 {
		err = &net.DNSError{Name: name, Err: "no such host", IsNotFound: true}
	}
	for _, ip := range ips {
		l.ips = append(l.ips, ip.Unmap())
	}
	l.err = err

	t.mu.Lock()
	defer t.mu.Unlock()
	e.pending = nil
	e.slow = time.Since(l.began) > patience
	if err == nil {
		e.ips = l.ips
	}
	close(l.done)
}

// entry returns the entry of a name, which it creates if necessary. t.mu must be held.
func (t *table) entry(name string) *entry {
	e := t.entries[name]
	if e == nil {
		if len(t.entries) >= namesMax {
			t.evict()
		}
		e = &entry{}
		t.entries[name] = e
	}
	e.used = time.Now()
	return e
}

// evict removes the least recently used entry. t.mu must be held.
func (t *table) evict() {
	var oldest string
	for name, e := range t.entries {
		if oldest == "" || e.used.Before(t.entries[oldest].used) {
			oldest = name
		}
	}
	delete(t.entries, oldest)
}
