package node

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
)

// slots limits the requests between partitions that a loop has in progress in one direction. Each
// priority has its own slots (rule H10).
//
// A keyspace gets another slot only while it holds fewer than are free. One keyspace thus takes at
// most half of them, and every backlog leaves room for the next keyspace (rule H11).
type slots struct {
	limit int // for each priority
	total [partition.Priorities]int
	held  map[slot]int // never iterated
}

// slot identifies the share of the slots that a request counts against.
type slot struct {
	keyspace kv.KeyspaceID
	priority partition.Priority
}

func newSlots(limit int) slots { return slots{limit: limit, held: map[slot]int{}} }

// slotFor returns the slot for a request that replica r sends or receives. r may be nil.
func slotFor(r *replica, req *kv.Request) slot {
	x := slot{priority: partition.PriorityOf(req)}
	if r != nil {
		x.keyspace = r.group.Descriptor().Keyspace
	}
	return x
}

// fits reports whether n more requests would each get a slot.
func (s *slots) fits(x slot, n int) bool {
	return s.held[x]+n-1 < s.limit-s.total[x.priority]-(n-1)
}

func (s *slots) take(x slot) {
	s.held[x]++
	s.total[x.priority]++
}

func (s *slots) release(x slot) {
	s.total[x.priority]--
	s.held[x]--
	if s.held[x] == 0 {
		delete(s.held, x)
	}
}

// gauge describes the priority that has the fewest free slots.
func (s *slots) gauge(name string) Gauge {
	g := Gauge{Name: name, Max: int64(s.limit)}
	for _, n := range s.total {
		g.most(int64(n))
	}
	return g
}

// preparesAwaitedMax is the number of a keyspace's Prepares in flight at which no further commit
// begins. A loop completes that many within a client's first attempt timeout. With more of them
// waiting for the same keys, it would spend its time on commits that time out and start again.
const preparesAwaitedMax = 1 << 12

// admit refuses a new commit over several partitions unless its Prepares would leave half of the
// keyspace's slots to the resends of the running commits. A commit that began without enough slots
// would only block others with its first locks (rule H11). One that runs alone is always admitted.
func (c *outboundRequests) admit(r *replica, req *kv.Request) *kv.Error {
	if req.Commit == nil || len(req.Commit.Parts) == 0 || r.timestamped == nil {
		return nil
	}
	x := slotFor(r, req)
	held := c.slots.held[x]
	fits := held < preparesAwaitedMax && c.slots.fits(x, held+2*len(req.Commit.Parts))
	if fits || held == 0 || r.timestamped.Knows(req.Commit.ID) {
		return nil
	}
	e := kv.Errorf(kv.Unavailable,
		"partition %d is overloaded: the transactions of its keyspace on node %d already wait for %d Prepares",
		req.Partition, c.loop.id.Node, held).WithRemedy("; try again later")
	e.Partition = req.Partition
	return partition.NoRoom(e)
}
