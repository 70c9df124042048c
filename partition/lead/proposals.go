package lead

import (
	"encoding/binary"
	"iter"

	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/txn"
)

// Proposal is something for the log, with what becomes of it.
type Proposal interface {
	// EncodedLen is the length of what append appends; it does not change.
	EncodedLen() int
	Append(dst []byte) []byte
	// Taken: it is on its way to the log.
	Taken()
	// Committed: it is in the log for ever. It reports whether somebody waits until it is applied.
	Committed() (waits bool)
	// Applied: it is in the engine as well.
	Applied()
}

// ahead is a proposal that may have been encoded before it is taken.
type preEncoded interface {
	// Entry is the data of an entry with nothing else, of which size bytes are the command; nil: it was not encoded.
	Entry(size int) []byte
}

// Proposals are the commands on their way to the engine, in order: queued, then in entries that
// are proposed, then in entries that are committed. The deferred ones have no place in the order yet.
type Proposals struct {
	wake      func() // has the node take what is queued
	queue     txn.FIFO[queued]
	deferred  Deferred[queued] // to be queued when there is anything else to propose
	proposed  txn.FIFO[entry]
	committed txn.FIFO[entry]
	commands  int // in all four
	bytes     int
	woken     bool // wake was called since the last take
	spare     [][]Proposal
}

// queued is a command that is not yet in an entry.
type queued struct {
	proposal Proposal
	size     int // encoded, in bytes
}

// entry is an entry of the log in flight.
type entry struct {
	index     kv.LogIndex // committed ones
	proposals []Proposal
	bytes     int
}

// NewProposals begins without any; wake is called when there is something to Take.
func NewProposals(wake func()) Proposals { return Proposals{wake: wake} }

// InFlight is what is queued or proposed and not yet applied.
func (g *Proposals) InFlight() (commands, bytes int) { return g.commands, g.bytes }

// Queued is how many commands are in no entry yet, beside those deferred.
func (g *Proposals) Queued() int { return g.queue.Len() }

// Untaken are the commands that are in no entry yet, beside those deferred. If leadership ends now they never happen.
func (g *Proposals) Untaken() iter.Seq[Proposal] {
	return func(yield func(Proposal) bool) {
		for i := range g.queue.Len() {
			if !yield(g.queue.At(i).proposal) {
				return
			}
		}
	}
}

// Deferred is how many commands wait for others to go with.
func (g *Proposals) Deferred() int { return len(g.deferred.Items) }

// Add queues a command.
func (g *Proposals) Add(c Proposal) {
	g.queue.Push(g.count(c))
	g.wakeOnce()
}

// count counts a command that is on its way from now on.
func (g *Proposals) count(c Proposal) queued {
	x := queued{c, c.EncodedLen()}
	g.commands++
	g.bytes += x.size
	return x
}

// announce has the node take what is queued.
func (g *Proposals) wakeOnce() {
	if !g.woken {
		g.woken = true
		g.wake()
	}
}

// Take encodes queued commands, in order, into the data of one entry.
func (g *Proposals) Take(maxBytes int) []byte {
	g.woken = false
	if g.queue.Len() > 0 {
		g.queueDeferred()
	}
	n, size := g.fitting(maxBytes)
	if n == 0 {
		return nil
	}
	e := entry{proposals: g.spareLists()}
	var data []byte
	if x := g.queue.At(0); n == 1 {
		if a, ok := x.proposal.(preEncoded); ok {
			data = a.Entry(x.size)
		}
	}
	encoded := data != nil
	if !encoded {
		data = append(make([]byte, 0, size), command.Format)
	}
	for range n {
		x, _ := g.queue.Pop()
		if !encoded {
			data = binary.AppendUvarint(data, uint64(x.size))
			data = x.proposal.Append(data)
		}
		e.bytes += x.size
		x.proposal.Taken()
		e.proposals = append(e.proposals, x.proposal)
	}
	if len(data) != size {
		invariant.Violated("the length of an entry is known before: %d, not %d", size, len(data))
	}
	g.proposed.Push(e)
	return data
}

// fitting is how many queued commands go into an entry, and its length.
func (g *Proposals) fitting(maxBytes int) (n, size int) {
	size = 1
	for n < g.queue.Len() {
		b := g.queue.At(n).size
		b += command.UvarintLen(uint64(b))
		if n > 0 && size+b > maxBytes {
			break
		}
		size += b
		n++
	}
	return n, size
}

// Commit says that the oldest proposed entry is committed. It reports whether somebody waits until it is applied.
func (g *Proposals) Commit(index kv.LogIndex) (waits bool) {
	e, ok := g.proposed.Pop()
	if !ok {
		invariant.Violated("what is committed was proposed: entry %d", index)
	}
	e.index = index
	g.committed.Push(e)
	for _, c := range e.proposals {
		waits = c.Committed() || waits
	}
	return waits
}

// Apply says that all entries up to index are applied.
func (g *Proposals) Apply(index kv.LogIndex) {
	for g.committed.Len() > 0 && g.committed.At(0).index <= index {
		e, _ := g.committed.Pop()
		g.commands -= len(e.proposals)
		g.bytes -= e.bytes
		for _, c := range e.proposals {
			c.Applied()
		}
		g.recycle(e.proposals)
	}
}

// Commands that nobody waits for travel with others: an entry of their own costs every replica as much as
// that of a commit. They are what follows the commit point of a transaction over several
// partitions: the removal of its locks, while nobody waits for them, and of its record.
//
// They are in no order with the other commands of the partition, nor need they be. A lock that is to be
// removed holds up whoever would write the key, until its removal is applied; a record has been confirmed.

// DeferredMax is how many commands wait for others to go with: then they go alone.
const DeferredMax = 64

// AddDeferred queues a command for the next entry that is made for another reason, or for the next tick.
func (g *Proposals) AddDeferred(c Proposal) {
	g.deferred.Add(0, g.count(c)) // they go with the next tick at the latest
	if len(g.deferred.Items) >= DeferredMax {
		g.FlushDeferred()
	}
}

// FlushDeferred has everything that waits for others to go with proposed now.
func (g *Proposals) FlushDeferred() {
	if len(g.deferred.Items) > 0 {
		g.queueDeferred()
		g.wakeOnce()
	}
}

// queueDeferred puts what waits behind what is queued.
func (g *Proposals) queueDeferred() {
	for _, x := range g.deferred.Items {
		g.queue.Push(x)
	}
	clear(g.deferred.Items)
	g.deferred.Items = g.deferred.Items[:0]
}

// listsKeptMax bounds the lists that are kept for reuse.
const listsKeptMax = 64

func (g *Proposals) spareLists() []Proposal {
	if n := len(g.spare); n > 0 {
		s := g.spare[n-1]
		g.spare = g.spare[:n-1]
		return s
	}
	return nil
}

func (g *Proposals) recycle(s []Proposal) {
	clear(s)
	if len(g.spare) < listsKeptMax {
		g.spare = append(g.spare, s[:0])
	}
}
