package lead

import (
	"encoding/binary"
	"iter"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/txn"
)

// Proposal is a command for the log, with callbacks that report its progress.
type Proposal interface {
	// EncodedLen returns the number of bytes that Append appends. The result must not change.
	EncodedLen() int
	Append(dst []byte) []byte
	// Taken is called when the command has been put into a log entry.
	Taken()
	// Committed is called when the entry is committed. It reports whether the entry should be
	// applied immediately, because a request is waiting for it.
	Committed() (waits bool)
	// Applied is called when the entry has been applied to the engine.
	Applied()
}

// preEncoded is a proposal that may have been encoded ahead of time.
type preEncoded interface {
	// Entry returns the data of an entry that holds only this command, whose encoded length is
	// size. It returns nil if the command was not pre-encoded.
	Entry(size int) []byte
}

// Proposals tracks a leader's commands in order until they are applied. A command is first queued,
// then part of a proposed entry, and then part of a committed entry. Deferred commands enter this
// order only when they are queued.
type Proposals struct {
	wake      func() // asks the node to call Take
	queue     txn.FIFO[queued]
	deferred  Deferred[queued] // queued as soon as another command is proposed
	proposed  txn.FIFO[entry]
	committed txn.FIFO[entry]
	commands  int // number of commands that were added but not applied
	bytes     int
	woken     bool // whether wake was called since the last Take
	spare     [][]Proposal
}

// queued is a command that is not yet in an entry.
type queued struct {
	proposal Proposal
	size     int // encoded size in bytes
}

// entry is an in-flight log entry.
type entry struct {
	index     kv.LogIndex // set when the entry is committed
	proposals []Proposal
	bytes     int
}

// NewProposals returns an empty Proposals that calls wake when there are commands to Take.
func NewProposals(wake func()) Proposals { return Proposals{wake: wake} }

// InFlight returns the number and size of the commands that have been added but not applied.
func (g *Proposals) InFlight() (commands, bytes int) { return g.commands, g.bytes }

// Queued returns the number of commands that are not in an entry yet, excluding deferred ones.
func (g *Proposals) Queued() int { return g.queue.Len() }

// Untaken iterates over the commands that are not in an entry yet, excluding deferred ones. If
// leadership ends now, they will never take effect.
func (g *Proposals) Untaken() iter.Seq[Proposal] {
	return func(yield func(Proposal) bool) {
		for i := range g.queue.Len() {
			if !yield(g.queue.At(i).proposal) {
				return
			}
		}
	}
}

// Deferred returns the number of deferred commands.
func (g *Proposals) Deferred() int { return len(g.deferred.Items) }

// Add queues a command.
func (g *Proposals) Add(c Proposal) {
	g.queue.Push(g.count(c))
	g.wakeOnce()
}

// count adds a command to the in-flight totals and returns its queue element.
func (g *Proposals) count(c Proposal) queued {
	x := queued{c, c.EncodedLen()}
	g.commands++
	g.bytes += x.size
	return x
}

// wakeOnce asks the node to call Take, unless it has already been asked.
func (g *Proposals) wakeOnce() {
	if !g.woken {
		g.woken = true
		g.wake()
	}
}

// Take encodes queued commands, in order, into the data of one entry. It returns nil if the queue
// is empty. The entry exceeds maxBytes only if it holds a single command.
func (g *Proposals) Take(maxBytes int) []byte {
	g.woken = false
	// Deferred commands join an entry that is proposed anyway, but do not cause one.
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
		invariant.Violated("an entry's length must match the precomputed length: want %d, got %d", size, len(data))
	}
	g.proposed.Push(e)
	return data
}

// fitting returns how many queued commands fit into one entry, and the entry's length.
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

// Commit marks the oldest proposed entry as committed. It reports whether any of its commands needs
// to be applied immediately.
func (g *Proposals) Commit(index kv.LogIndex) (waits bool) {
	e, ok := g.proposed.Pop()
	if !ok {
		invariant.Violated("entry %d was committed but never proposed", index)
	}
	e.index = index
	g.committed.Push(e)
	for _, c := range e.proposals {
		// The call comes first, so that every command is notified even if waits is already true.
		waits = c.Committed() || waits
	}
	return waits
}

// Apply marks all entries up to index as applied.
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

// Commands that no request waits for are deferred and share an entry with other commands, because a
// separate entry costs every replica as much as a commit does. They are the cleanup after a
// multi-partition transaction commits: removing its record, and removing its locks if no request
// waits for them.
//
// Deferred commands need no ordering relative to the partition's other commands. A lock blocks
// writers of its key at least until its removal is queued, and a record is removed only after all
// participants have confirmed.

// DeferredMax is the number of deferred commands at which they are proposed without waiting for
// another command.
const DeferredMax = 64

// AddDeferred adds a command that is proposed with the next entry, or at the next tick.
func (g *Proposals) AddDeferred(c Proposal) {
	g.deferred.Add(0, g.count(c)) // no time needed: the next tick flushes the list
	if len(g.deferred.Items) >= DeferredMax {
		g.FlushDeferred()
	}
}

// FlushDeferred queues all deferred commands to be proposed now.
func (g *Proposals) FlushDeferred() {
	if len(g.deferred.Items) > 0 {
		g.queueDeferred()
		g.wakeOnce()
	}
}

// queueDeferred moves the deferred commands to the end of the queue.
func (g *Proposals) queueDeferred() {
	for _, x := range g.deferred.Items {
		g.queue.Push(x)
	}
	clear(g.deferred.Items)
	g.deferred.Items = g.deferred.Items[:0]
}

// listsKeptMax limits the number of proposal slices kept for reuse.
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
