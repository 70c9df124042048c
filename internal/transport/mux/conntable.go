package mux

import (
	"container/list"
	"maps"
	"sync"
	"time"
)

// connTable tracks the open connections by kind and enforces their limits.
type connTable struct {
	bounds     map[string]bound // by kind
	clientsMax int              // limit across all client kinds; 0 means no combined limit

	mu        sync.Mutex
	shut      bool
	conns     map[*conn]*entry
	count     map[string]int // by kind
	encrypted map[string]int // TLS connections, by kind
	clients   int
}

type bound struct {
	max      int
	reserved int        // connections that clientsMax does not refuse
	clients  bool       // this kind counts toward clientsMax
	byAge    *list.List // each *conn, oldest first; only for kinds that evict their oldest
}

type entry struct {
	kind       string
	encrypted  bool
	since      time.Time
	ageElement *list.Element // element of the kind's byAge list
}

// add registers a new connection as Undecided. It returns false if the listener is closed.
func (t *connTable) add(c *conn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.shut {
		t.put(c, Undecided)
	}
	return !t.shut
}

// hasRoom reports whether another Undecided connection may be added. At the limit, it closes and
// returns the oldest one, provided that this has had evictionGrace to send its first bytes.
func (t *connTable) hasRoom() (closed *conn, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.makeRoom(Undecided, evictionGrace)
}

func (t *connTable) makeRoom(kind string, grace time.Duration) (closed *conn, ok bool) {
	if t.shut || t.count[kind] < t.bounds[kind].max {
		return nil, true
	}
	oldest := t.bounds[kind].byAge.Front().Value.(*conn)
	if time.Since(t.conns[oldest].since) < grace {
		return nil, false
	}
	oldest.end()
	t.remove(oldest)
	return oldest, true
}

// setAnonymous changes a connection's kind to Anonymous. At the limit, it closes and returns the
// oldest anonymous connection. That connection needs no grace period, because a full limit's worth
// of handshakes has completed since its own. ok is false if c or the listener is closed.
func (t *connTable) setAnonymous(c *conn) (closed *conn, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.shut || t.conns[c] == nil {
		return nil, false
	}
	closed, _ = t.makeRoom(Anonymous, 0)
	t.put(c, Anonymous)
	return closed, true
}

// setKind changes a connection's kind. It returns false and changes nothing if that would exceed a
// limit, or if c or the listener is closed.
func (t *connTable) setKind(c *conn, kind string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	b, e := t.bounds[kind], t.conns[c]
	if !t.shut && e != nil && e.kind == kind {
		return true
	}
	extra := 0
	if b.clients && c.admin.Load() {
		extra = adminSlots
	}
	if t.shut || e == nil || t.count[kind] >= b.max+extra {
		return false
	}
	// A connection that moves between two kinds of client already has a share of clientsMax, and
	// must not be refused because of itself.
	others := t.clients
	if t.bounds[e.kind].clients {
		others--
	}
	if b.clients && t.clientsMax > 0 && others >= t.clientsMax+extra && t.count[kind] >= b.reserved {
		return false
	}
	t.put(c, kind)
	return true
}

// forget removes a closed connection from the table, if it is still there.
func (t *connTable) forget(c *conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.remove(c)
}

func (t *connTable) put(c *conn, kind string) {
	t.remove(c)
	e := &entry{kind: kind, encrypted: c.peer.Encrypted, since: time.Now()}
	if line := t.bounds[kind].byAge; line != nil {
		e.ageElement = line.PushBack(c)
	}
	t.conns[c] = e
	t.tally(e, 1)
}

func (t *connTable) remove(c *conn) {
	e := t.conns[c]
	if e == nil {
		return
	}
	delete(t.conns, c)
	t.tally(e, -1)
	if e.ageElement != nil {
		t.bounds[e.kind].byAge.Remove(e.ageElement)
	}
}

func (t *connTable) tally(e *entry, by int) {
	t.count[e.kind] += by
	if e.encrypted {
		t.encrypted[e.kind] += by
	}
	if t.bounds[e.kind].clients {
		t.clients += by
	}
}

func (t *connTable) counts() (all, encrypted map[string]int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.count), maps.Clone(t.encrypted)
}

// endPrefaces closes the connections whose HTTP/2 preface is incomplete.
func (t *connTable) endPrefaces() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.conns {
		if c.inPreface.Load() {
			c.end()
		}
	}
}

// close rejects new connections and closes all existing ones, except those of known callers that
// Accept has returned.
func (t *connTable) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.shut = true
	for c, e := range t.conns {
		if e.kind != Calls && e.kind != Spare {
			c.end()
		}
	}
}
