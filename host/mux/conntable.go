package mux

import (
	"container/list"
	"maps"
	"sync"
	"time"
)

// connTable knows the open connections, each as one of a kind, and keeps them within their bounds.
type connTable struct {
	bounds     map[string]bound // by kind
	clientsMax int              // connections of all kinds that are for clients; 0 = no bound of their own

	mu        sync.Mutex
	shut      bool
	conns     map[*conn]*entry
	count     map[string]int // by kind
	encrypted map[string]int // those of them with TLS
	clients   int
}

type bound struct {
	max     int
	clients bool       // connections of this kind count as clients'
	byAge   *list.List // of a kind whose oldest gives way: each *conn, the oldest first
}

type entry struct {
	kind       string
	encrypted  bool
	since      time.Time
	ageElement *list.Element // in byAge
}

// add takes in a connection that has said nothing yet; false: the listener is closed.
func (t *connTable) add(c *conn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.shut {
		t.put(c, Undecided)
	}
	return !t.shut
}

// hasRoom reports whether one more connection may be undecided. If there are too many the oldest is closed, once it
// had the time to say something.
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

// setAnonymous makes a connection an anonymous one, if need be in place of the oldest. That one had time enough: as many handshakes have
// been made since as there may be such connections. false: the connection is closed.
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

// setKind makes a connection one of another kind; false: there are too many of that, and nothing has changed.
func (t *connTable) setKind(c *conn, kind string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.bounds[kind]
	if t.shut || t.conns[c] == nil || t.count[kind] >= b.max || b.clients && t.clientsMax > 0 && t.clients >= t.clientsMax {
		return false
	}
	t.put(c, kind)
	return true
}

// forget forgets a connection that was closed, if it is still known.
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

// close lets nobody in any more and closes all connections but those of known callers that Accept has handed out.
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
