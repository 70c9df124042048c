package sim

import (
	"bytes"
	"fmt"
	"reflect"
	"time"

	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/lifecycle/peering"
	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/kv"
)

// This file stands in for package host in scenarios whose machines boot through package lifecycle. A
// machine's ID is then only its place in the network. Its node ID and its cluster are those of the
// directory on which it starts.

// service is the command line and the supervisor of a machine's server.
type service struct {
	dir        *directory
	join       []string
	clusterID  uint64
	etcdMember bool
	supervised bool // the server starts again after it has exited
	unplugged  bool // while no server runs, calls time out instead of being refused
}

// host is one run of a server, and implements lifecycle.Machine. It has a process only while its node
// is open, and a new one after a rollback (rule L96).
type host struct {
	w     *World
	m     *machine
	dir   *directory
	life  *lifecycle.Process
	book  *peering.AddressBook
	node  hostNode
	links *hostLinks // of the current process; nil unless that runs
	tasks []*hostTask
	born  kv.Instant
	dead  bool

	store     lifecycle.Store // as Machine.Store returns it, which may trail the directory
	witnessed witness.State
	updating  turn
	saving    turn
}

// boot starts a server on the machine's directory.
func (m *machine) boot() {
	w, d := m.w, m.service.dir
	h := &host{w: w, m: m, dir: d, book: peering.NewAddressBook(), born: m.clock.now()}
	h.node.h = h
	m.host = h
	m.down = 0
	d.host = h
	m.logFS = d.log
	m.engineFS = d.engine
	w.traps.flipped[m.id] = w.traps.flipped[m.id] || d.copied
	fresh := d.store.Nonce == 0
	if fresh {
		d.store = lifecycle.Store{StoreID: h.RandomID(), Nonce: h.RandomID(), Support: w.params().SupportDuration}
	}
	h.store = d.store
	h.witnessed = d.loadWitness(w)
	w.trace.note(70, uint64(m.id), d.store.Nonce)
	w.trace.line("machine %d starts on %v, to join %v", m.id, d, m.service.join)
	cfg := lifecycle.Config{
		Machine: h, Node: &h.node, Addresses: h.book, Log: hostLog{h}, RareLog: hostLog{h},
		Data: d.name, Address: h.address(), Join: m.service.join, Locality: m.info().Locality,
		RecoveredFrom: d.recoveredFrom, Fresh: fresh, ClusterID: m.service.clusterID, EtcdMember: m.service.etcdMember,
	}
	if d.snapshot != "" {
		cfg.Founding = restoredData{d}
	}
	h.life = lifecycle.New(cfg)
	h.spawn(h.main)
}

// main is the server's first goroutine.
func (h *host) main(t *hostTask) {
	if err := h.life.Start(t); err != nil {
		h.Fail(err)
		return
	}
	h.spawn(func(t *hostTask) { h.Fail(h.life.AwaitRemoval(t)) })
	h.life.Supervise(t)
}

func (h *host) address() string { return h.m.info().Address }

// later is like process.later.
func (h *host) later(d ns, do func()) {
	h.w.after(d, func() {
		switch p := h.node.p; {
		case h.dead:
		case p != nil && p.frozen():
			h.later(p.pauses.paused-h.w.now+h.w.upTo(resumeSpread), do)
		default:
			do()
		}
	})
}

// end kills the server, and leaves its directory as a power loss would. No task may call it.
func (h *host) end() {
	m := h.m
	h.dead = true
	h.links = nil
	m.host = nil
	h.dir.host = nil
	if p := h.node.p; p != nil {
		p.kill()
		m.powerLoss(p)
	}
	h.dir.log = m.logFS
	h.dir.engine = m.engineFS
	for _, t := range h.tasks {
		t.unwind()
	}
}

// Fail implements lifecycle.Machine.
func (h *host) Fail(err error) {
	w, m, d := h.w, h.m, h.dir
	h.later(w.upTo(ms), func() {
		w.trace.note(71, uint64(m.id))
		w.trace.line("machine %d exits: %v", m.id, err)
		w.hist.counts["exit"]++
		h.end()
		d.exit = err
		switch {
		case kv.KindOf(err) != kv.Denied:
			w.violate("no fatal errors", "", "machine %d: %v", m.id, err)
		case d.intact:
			w.violate("intact nodes keep running", "", "machine %d has exited on %v: %v", m.id, d, err)
		case m.service.supervised:
			m.restartLater(w.between(100*ms, s))
		default:
			m.dead = true
		}
	})
}

// Now implements lifecycle.Machine.
func (h *host) Now() time.Duration { return time.Duration(h.m.clock.now() - h.born) }

// RandomID implements lifecycle.Machine.
func (h *host) RandomID() uint64 { return h.w.rng.Uint64() | 1 }

// Wake implements lifecycle.Machine.
func (h *host) Wake() {
	for _, t := range h.tasks {
		if t.woken != nil {
			t.woken()
		}
	}
}

// Store implements lifecycle.Machine.
func (h *host) Store() *lifecycle.Store { return new(h.store) }

// Witness implements lifecycle.Machine.
func (h *host) Witness(use func(*witness.State)) { use(&h.witnessed) }

// turn admits one task at a time, in the order of their arrival.
type turn struct {
	taken   bool
	waiting []func()
}

func (x *turn) take(t *hostTask) {
	if x.taken {
		t.await(false, func(done func()) { x.waiting = append(x.waiting, done) })
	}
	x.taken = true
}

// pass hands the turn directly to the next waiter. It stays taken, so that a new arrival cannot
// overtake the waiter before that resumes.
func (x *turn) pass() {
	if len(x.waiting) == 0 {
		x.taken = false
		return
	}
	x.waiting[0]()
	x.waiting = x.waiting[1:]
}

// UpdateStore implements lifecycle.Task.
func (t *hostTask) UpdateStore(change func(*lifecycle.Store)) error {
	h := t.h
	h.updating.take(t)
	defer h.updating.pass()
	next := h.store
	change(&next)
	if reflect.DeepEqual(next, h.store) {
		return nil
	}
	t.replaceFile(func() { h.dir.setStore(h.w, next) })
	h.store = next
	return nil
}

// SaveWitness implements lifecycle.Task.
func (t *hostTask) SaveWitness() error {
	h := t.h
	h.saving.take(t)
	defer h.saving.pass()
	if next := h.witnessed.Encode(); !bytes.Equal(next, h.dir.witnessFile) {
		t.replaceFile(func() { h.dir.witnessFile = next })
	}
	return nil
}

// replaceFile takes the two syncs of an atomic replacement, which becomes durable between them.
func (t *hostTask) replaceFile(replace func()) {
	h := t.h
	t.work(h.m.disk.writeTime(true) + h.w.site.disturbSync(h))
	replace()
	t.work(h.m.disk.writeTime(true) + h.w.site.disturbSync(h))
}

// hostLog writes a server's log to the trace.
type hostLog struct{ h *host }

func (l hostLog) Info(message string, fields ...any)  { l.write(message, fields) }
func (l hostLog) Warn(message string, fields ...any)  { l.write(message, fields) }
func (l hostLog) Error(message string, fields ...any) { l.write(message, fields) }

func (l hostLog) write(message string, fields []any) {
	if trace := l.h.w.trace; trace.lines {
		trace.line("machine %d reports: %s %s", l.h.m.id, message, fmt.Sprint(fields))
	}
}
