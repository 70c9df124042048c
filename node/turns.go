package node

import (
	"hash/crc32"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// turns holds back a commit over several partitions of this loop until it can run without a conflict
// (rule F9). Otherwise each commit would lock the keys that are free, and then either keep them idle
// while it waits for the others, or be aborted by an older commit.
//
// No outcome depends on this order. For a partition, a commit that waits here is still in the network.
type turns struct {
	loop     *loop
	requests *requests
	keys     map[turnKeyID]*turnKey      // of the waiting and running commits; never iterated
	open     map[RequestID]*queuedCommit // commits without a response; never iterated
	waiting  []*queuedCommit             // by age, oldest first
	running  []*queuedCommit             // commits that hold keys
	changed  bool                        // a waiting commit may be able to start
	pass     uint64                      // counts the passes over waiting
	delayed  kv.Instant                  // since when proposals are delayed; 0 if they are not
}

// queuedCommit is a commit that waits for its keys, or holds them.
type queuedCommit struct {
	id      RequestID
	req     *kv.Request // nil once the commit has started
	tx      kv.TxID
	own     []*turnKey // keys in the anchor's partition; nil once they are released
	others  []*turnKey // keys of the participants that are not released yet
	arrived kv.Instant
	waited  time.Duration
	// overtaken is set once another commit has started while this one was the oldest. It then reserves
	// its keys, which might otherwise never be free at the same time.
	overtaken bool
	exempt    bool // the commit starts whether or not its keys are free
}

// turnKeyID identifies a key without a copy of it. Keys with the same checksum merely share their turns.
type turnKeyID struct {
	partition kv.PartitionID
	checksum  uint32
}

// turnKey is the state of a key that waiting or running commits write.
type turnKey struct {
	turnKeyID
	since   kv.Instant // when a holder last released the key, or the first one took it
	users   int        // waiting and running commits
	holders int        // running commits
	// undecided counts the holders that lock the key as participants, and can still be aborted.
	undecided int
	anchors   int    // holders that are anchored in the key's partition
	youngest  kv.Age // of the last of those
	reserved  uint64 // the pass in which an overtaken commit kept the key from younger ones
}

const (
	turnKeysMax = 16   // commits with more writes do not take turns
	turnsMax    = 4096 // nor do those that arrive while this many wait or run
	// turnStallMax limits the wait for a key that no holder releases, for example because a partition
	// has lost its majority. In the partition, a waiter can abort the holder (F1). A queue that moves has
	// no time limit, because the conflicts of all its commits at once would slow it further.
	turnStallMax = kv.Instant(time.Second)
	// proposalDelayMax is about the time of a fast sync, which is what the delay can save.
	proposalDelayMax = kv.Instant(500 * time.Microsecond)
)

// add takes over a request if it is a commit that must take its turn.
func (t *turns) add(id RequestID, req *kv.Request) bool {
	q := req.Commit
	if q == nil || len(q.Parts) == 0 || len(t.waiting)+len(t.running) >= turnsMax || !t.orders(req) {
		return false
	}
	x := &queuedCommit{id: id, req: req, tx: q.ID, arrived: t.loop.now, own: t.use(nil, req.Partition, q.Writes)}
	for i := range q.Parts {
		x.others = t.use(x.others, q.Parts[i].Partition, q.Parts[i].Writes)
	}
	i := len(t.waiting)
	for i > 0 && q.Age.OlderThan(t.waiting[i-1].req.Commit.Age) {
		i--
	}
	t.open[id], t.waiting, t.changed = x, slices.Insert(t.waiting, i, x), true
	return true
}

// orders reports whether a commit over several partitions takes turns. One that has read would usually
// fail after waiting for another writer of its keys, and is ordered by claims instead.
func (t *turns) orders(req *kv.Request) bool {
	q := req.Commit
	if q.Start != 0 || len(q.Writes) == 0 || t.leader(req.Partition) == nil {
		return false
	}
	keys := len(q.Writes)
	for i := range q.Parts {
		if keys += len(q.Parts[i].Writes); t.leader(q.Parts[i].Partition) == nil {
			return false
		}
	}
	return keys <= turnKeysMax
}

// leader returns the partition if this loop leads it, and nil otherwise.
func (t *turns) leader(p kv.PartitionID) timestamped {
	if r := t.loop.replicas[p]; r != nil && r.leading {
		return r.timestamped
	}
	return nil
}

// use appends the keys of the writes to list. Each must be passed to leave.
func (t *turns) use(list []*turnKey, p kv.PartitionID, writes []kv.Write) []*turnKey {
	for i := range writes {
		id := turnKeyID{p, crc32.ChecksumIEEE(writes[i].Key)}
		k := t.keys[id]
		if k == nil {
			k = &turnKey{turnKeyID: id}
			t.keys[id] = k
		}
		k.users++
		list = append(list, k)
	}
	return list
}

func (t *turns) leave(k *turnKey) {
	if k.users--; k.users == 0 {
		delete(t.keys, k.turnKeyID)
	}
	t.changed = true
}

func (t *turns) hold(k *turnKey) {
	if k.holders++; k.holders == 1 {
		k.since = t.loop.now
	}
}

func (t *turns) free(k *turnKey) {
	k.holders, k.since = k.holders-1, t.loop.now
	t.leave(k)
}

// finish records that a request has its response or was canceled, and returns how long it waited for
// its turn.
func (t *turns) finish(id RequestID) time.Duration {
	x := t.open[id]
	if x == nil {
		return 0
	}
	delete(t.open, id)
	if x.req != nil {
		t.waiting = slices.DeleteFunc(t.waiting, func(w *queuedCommit) bool { return w == x })
		for _, k := range slices.Concat(x.own, x.others) {
			t.leave(k)
		}
	}
	return x.waited
}

// tick releases the keys of finished commits, and exempts the commits for which waiting is useless.
func (t *turns) tick() {
	t.running = slices.DeleteFunc(t.running, t.release)
	stalled := func(k *turnKey) bool { return k.holders > 0 && t.loop.now-k.since >= turnStallMax }
	for _, x := range t.waiting {
		if !t.orders(x.req) || slices.ContainsFunc(x.own, stalled) || slices.ContainsFunc(x.others, stalled) {
			x.exempt, t.changed = true, true
		}
	}
}

// advance starts the commits whose keys have become free.
func (t *turns) advance() {
	if len(t.waiting) == 0 {
		return
	}
	if t.running = slices.DeleteFunc(t.running, t.release); !t.changed {
		return
	}
	t.changed = false
	t.pass++
	oldest, before := t.waiting[0], len(t.running)
	t.waiting = slices.DeleteFunc(t.waiting, t.take)
	if len(t.running) > before {
		oldest.overtaken = true
	}
	for _, x := range t.running[before:] {
		req := x.req
		x.req, x.waited = nil, time.Duration(t.loop.now-x.arrived)
		t.requests.dispatch(x.id, req, nil)
	}
}

// mayStart reports whether the participants' keys are free, and the anchor's keys will be within one
// round of consensus, which the participants need anyway. The commit must not abort their holders.
func (t *turns) mayStart(x *queuedCommit) bool {
	for _, k := range x.others {
		if k.reserved == t.pass || k.holders > 0 {
			return false
		}
	}
	for _, k := range x.own {
		if k.reserved == t.pass || k.undecided > 0 || k.anchors > 0 && x.req.Commit.Age.OlderThan(k.youngest) {
			return false
		}
	}
	return true
}

// take moves a waiting commit to the running ones if it may start.
func (t *turns) take(x *queuedCommit) bool {
	if !x.exempt && !t.mayStart(x) {
		if x.overtaken {
			for _, k := range slices.Concat(x.own, x.others) {
				k.reserved = t.pass
			}
		}
		return false
	}
	for _, k := range x.own {
		t.hold(k)
		k.anchors, k.youngest = k.anchors+1, x.req.Commit.Age
	}
	for _, k := range x.others {
		t.hold(k)
		k.undecided++
	}
	t.running = append(t.running, x)
	return true
}

// release frees the keys that a running commit no longer blocks, and reports whether none is left. The
// anchor hands its keys on when it decides, and a participant one round of consensus later (F8).
func (t *turns) release(x *queuedCommit) bool {
	if x.own != nil {
		if t.blocks(x, x.own[0]) {
			return false
		}
		for _, k := range x.own {
			k.anchors--
			t.free(k)
		}
		for _, k := range x.others {
			k.undecided--
		}
		x.own = nil
	}
	x.others = slices.DeleteFunc(x.others, func(k *turnKey) bool {
		if t.blocks(x, k) {
			return false
		}
		t.free(k)
		return true
	})
	return len(x.others) == 0
}

func (t *turns) blocks(x *queuedCommit, k *turnKey) bool {
	p := t.leader(k.partition)
	return p != nil && p.Blocks(x.tx)
}

// delaysProposals reports whether the loop's proposals should wait for its next iteration. Commits need
// several iterations without I/O from their turn to their entries. If the entries that released their
// keys went ahead, they would just miss that write of the log, and hold the keys for another one.
func (t *turns) delaysProposals() bool {
	if len(t.waiting) == 0 || !t.continues() || t.delayed != 0 && t.loop.now-t.delayed >= proposalDelayMax {
		t.delayed = 0
	} else if t.delayed == 0 {
		t.delayed = t.loop.now
	}
	return t.delayed != 0
}

// continues reports whether this iteration has produced input for the next one. With several loops, a
// message to the own node may go to another loop.
func (t *turns) continues() bool {
	l, d := t.loop, t.requests.draws
	return l.id.Loops <= 1 && (len(d.waiting) > 0 && d.oracle == l.id.Node ||
		slices.ContainsFunc(l.out.Sends, func(s Send) bool { return s.To == l.id.Node }) ||
		slices.ContainsFunc(l.out.Reads, func(r *Read) bool { return r.Task.Evaluation != nil }))
}

// addLockWait adds the wait for a turn to the timing in a response, or returns the error with it. The
// timing and the error are copied, because duplicates of the commit share them.
func addLockWait(resp *kv.Response, err *kv.Error, d time.Duration) *kv.Error {
	if resp != nil && resp.Timing != nil {
		resp.Timing = new(*resp.Timing)
		resp.Timing.LockWait += d
	}
	if err != nil && err.Timing != nil {
		err = new(*err)
		err.Timing = new(*err.Timing)
		err.Timing.LockWait += d
	}
	return err
}

func (t *turns) gauges() []Gauge {
	return []Gauge{{"commits that take turns", int64(len(t.waiting) + len(t.running)), turnsMax, 0}}
}
