package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// DigestTask computes the checksum of a replica as of the log entry that requested it.
type DigestTask struct {
	reader *mvcc.Reader
	span   kv.Span
	gc     kv.Timestamp
	digest Digest
	err    error

	generation kv.Generation
}

// Partition returns the partition being checksummed.
func (t *DigestTask) Partition() kv.PartitionID { return t.digest.Partition }

// Run reads the whole partition and computes the checksum. Call it once, outside the event loop.
// It calls pace as mvcc.Reader.Digest does.
func (t *DigestTask) Run(pace func(bytes int) error) {
	if t.reader == nil {
		t.err = kv.Errorf(kv.Canceled, "the replica has stopped")
		return
	}
	defer t.Close()
	var d mvcc.Digest
	if t.Partition() == kv.SystemPartition {
		d, t.err = t.reader.DigestSystem(corePrefix, pace)
	} else {
		d, t.err = t.reader.Digest(t.span, t.gc, mvcc.MaxTimestamp, pace)
	}
	t.digest.Sum = kv.ReplicaDigest{Hash: d.Hash, Keys: d.Keys, Versions: d.Versions}
}

// Background reports whether the task belongs to the background comparison, so that no request
// waits for it.
func (t *DigestTask) Background() bool {
	return core.IsComparison(t.digest.Check) && !core.IsRequested(t.digest.Check)
}

// Close releases the task's view of the engine. It is needed only for a task that never runs.
func (t *DigestTask) Close() {
	if t.reader != nil {
		t.reader.Close()
		t.reader = nil
	}
}

// Digests returns the tasks that the completed work has created. Node.Applied passes them on in
// Effects.Digests. A host that stops before then must close them.
func (a *Apply) Digests() []*DigestTask { return a.digests }

// checks tracks the consistency checks started by this loop's leaders. A check compares the
// checksums of all replicas at one log index.
type checks struct {
	loop  *loop
	admin *admin
	next  uint64
	open  []*check

	comparisons *comparisons
	core        *coreReplica
}

// check is one consistency check. A replica never responds if a snapshot took it past the digest
// command, or if its response was lost in a crash or on a broken connection. In that case, the
// check is repeated for all replicas at a new index.
type check struct {
	id        uint64
	request   RequestID
	rep       *replica
	term      kv.Term
	desc      *kv.Descriptor
	begun     kv.Instant
	until     kv.Instant
	index     kv.LogIndex
	checksums []kv.ReplicaDigest

	incomplete bool       // some replica will not respond to this attempt
	retryAt    kv.Instant // earliest time of the next attempt
	pause      kv.Instant // delay between attempts; doubles, because each reads all data
	// overdue is when a missing checksum counts as lost, or 0. That happens only once, so that a
	// slow replica can finish.
	overdue    kv.Instant
	wasOverdue bool
}

const (
	checksMax    = 64                                 // maximum number of concurrent checks
	attemptPause = kv.Instant(500 * time.Millisecond) // delay before the first retry
	checkTimeout = kv.Instant(60 * time.Second)
	// checkBytesPerSecond extends checkTimeout for a large replica. It is below the speed of a busy
	// node.
	checkBytesPerSecond = 8 << 20
	// checkSilenceMin is how long a checksum may follow the others, plus four times what they took.
	checkSilenceMin = kv.Instant(10 * time.Second)
	// checkDownTimeout replaces checkTimeout if all replicas that have not sent a checksum were
	// removed or are on unresponsive nodes.
	checkDownTimeout = kv.Instant(2 * time.Second)
)

func (c *check) responded(node kv.NodeID) bool {
	return slices.ContainsFunc(c.checksums, func(g kv.ReplicaDigest) bool { return g.Node == node })
}

// missing counts the replicas that have not sent their checksum. here counts those that are still
// members and whose node is responding to heartbeats. gone counts the rest, which were removed or
// are most likely down.
func (s *checks) missing(c *check) (here, gone int) {
	for _, r := range c.desc.Replicas {
		now, member := c.rep.group.Descriptor().ReplicaOn(r.Node)
		member = member && now.ID == r.ID
		switch {
		case c.responded(r.Node):
		case member && (r.Node == s.loop.id.Node || s.loop.groups.Supported(r.Node, c.desc.Partition)):
			here++
		default:
			gone++
		}
	}
	return here, gone
}

// begin starts a check by proposing an entry at which every replica computes its checksum.
func (s *checks) begin(r *replica, id RequestID) {
	if len(s.open) >= checksMax {
		s.admin.reply(id, nil, kv.Errorf(kv.Unavailable,
			"too many consistency checks in progress (limit %d)", checksMax).
			WithRemedy("; try again"))
		return
	}
	until := s.loop.now.Add(time.Duration(r.stored()/checkBytesPerSecond)*time.Second) + checkTimeout
	c := &check{request: id, rep: r, term: r.term, desc: r.group.Descriptor(), begun: s.loop.now, until: until}
	s.open = append(s.open, c)
	s.proposeDigest(c)
}

// proposeDigest proposes a digest command, at which every replica computes its checksum, under a
// new check ID. The ID includes the node and its incarnation, because a restarted replica may
// reapply the commands of earlier leaders and send those checksums to the current leader.
func (s *checks) proposeDigest(c *check) {
	s.next++
	// Each loop counts on its own, so the loop's index keeps the IDs of one node apart.
	seq := s.next*kv.LoopsMax + uint64(s.loop.id.Loop)
	c.index = 0
	c.checksums = nil
	c.incomplete = false
	c.overdue = 0
	c.pause = max(attemptPause, 2*c.pause)
	c.retryAt = s.loop.now + c.pause
	if c.desc.Partition == kv.SystemPartition {
		c.id = s.core.machine.ProposeCheck(seq)
		return
	}
	c.id = uint64(s.loop.id.Node)<<checkNodeShift ^ s.loop.id.Incarnation<<24 ^ seq
	c.rep.server.ProposeDigest(c.id)
}

// jumped records that a snapshot advanced a replica to index to, so the replica may have skipped
// the entry that requests its checksum.
func (s *checks) jumped(from kv.NodeID, p kv.PartitionID, to kv.LogIndex) {
	for _, c := range s.open {
		// This includes checks whose index is still unknown (0): the replica may never respond.
		if c.desc.Partition == p && !c.responded(from) && c.index <= to {
			c.incomplete = true
		}
	}
}

// peerLost records that responses from a node may have been lost.
func (s *checks) peerLost(node kv.NodeID) {
	for _, c := range s.open {
		if _, ok := c.desc.ReplicaOn(node); ok && !c.responded(node) {
			c.incomplete = true
		}
	}
}

// checkNodeShift is the bit position of the requesting node in a check's ID.
const checkNodeShift = 48

// send sends a checksum to the partition's leader, which requested it.
func (s *checks) send(d Digest) {
	r := s.loop.replicas[d.Partition]
	if r == nil {
		return
	}
	d.Sum.Node = s.loop.id.Node
	to := r.group.LeaderNode()
	// A follower forgets its leader whenever the promise of support to it expires. Use the node in
	// the check's ID, which is either still the leader or no longer needs the result.
	if to == 0 && d.Check != 0 {
		to = kv.NodeID(d.Check >> checkNodeShift)
	}
	if to != 0 {
		s.loop.send(to, Message{Digest: &d})
	}
}

func (s *checks) receive(from kv.NodeID, d *Digest) {
	if d.Check == 0 {
		s.jumped(from, d.Partition, d.Index)
		return
	}
	i := slices.IndexFunc(s.open, func(c *check) bool { return c.id == d.Check && c.desc.Partition == d.Partition })
	if i < 0 {
		return
	}
	c := s.open[i]
	if c.responded(from) || len(c.checksums) > 0 && d.Index != c.index {
		return
	}
	d.Sum.Node = from
	c.checksums = append(c.checksums, d.Sum)
	c.index = d.Index
	if !c.wasOverdue {
		// retryAt minus pause is when this attempt began, so the others get four times as long as
		// this checksum took.
		c.overdue = s.loop.now + checkSilenceMin + 4*(s.loop.now-(c.retryAt-c.pause))
	}
	if len(c.checksums) == len(c.desc.Replicas) {
		s.finish(i)
	}
}

// receiveChecksum takes a response to a check of the core, which has the form of a comparison's. It
// ignores all other checksums.
func (s *checks) receiveChecksum(from kv.NodeID, sum *core.Checksum) {
	if sum.Partition == kv.SystemPartition && sum.ID != 0 && !sum.Pending {
		s.receive(from, &Digest{
			Partition: sum.Partition, Check: sum.ID, Index: sum.Index, Sum: kv.ReplicaDigest{Hash: sum.Hash},
		})
	}
}

func (s *checks) finish(i int) {
	c := s.open[i]
	s.open = slices.Delete(s.open, i, i+1)
	a := &kv.CheckAnswer{
		Partition: c.desc.Partition,
		Index:     c.index,
		Equal:     len(c.checksums) == len(c.desc.Replicas),
		Digests:   c.checksums,
	}
	for _, g := range c.checksums {
		first := c.checksums[0]
		a.Equal = a.Equal && g.Hash == first.Hash && g.Keys == first.Keys && g.Versions == first.Versions
	}
	for _, r := range c.desc.Replicas {
		if !c.responded(r.Node) {
			a.Digests = append(a.Digests, kv.ReplicaDigest{Node: r.Node, Missing: true})
		}
	}
	if slices.ContainsFunc(c.checksums, func(g kv.ReplicaDigest) bool { return g.Hash != c.checksums[0].Hash }) {
		s.comparisons.suspect(a.Partition)
	}
	slices.SortFunc(a.Digests, func(x, y kv.ReplicaDigest) int { return cmp.Compare(x.Node, y.Node) })
	s.admin.reply(c.request, &kv.AdminResponse{Check: a}, nil)
}

// tick finishes checks that have timed out, fails checks whose leadership has ended, and retries
// incomplete ones.
func (s *checks) tick() {
	for i := 0; i < len(s.open); {
		c := s.open[i]
		here, gone := s.missing(c)
		if c.overdue != 0 && s.loop.now >= c.overdue {
			c.incomplete = true
			c.wasOverdue = true
		}
		switch {
		case !c.rep.leading || c.rep.term != c.term:
			s.open = slices.Delete(s.open, i, i+1)
			s.admin.reply(c.request, nil, notLeader(c.rep.group))
		case s.loop.now > c.until, s.loop.now > c.begun+checkDownTimeout && here == 0:
			s.finish(i)
		// An attempt reads all data on every replica, and cannot complete while one of them is
		// gone.
		case c.incomplete && gone == 0 && s.loop.now >= c.retryAt:
			s.proposeDigest(c)
			i++
		default:
			i++
		}
	}
}

func (s *checks) gauges() []Gauge {
	return []Gauge{{"consistency checks", int64(len(s.open)), checksMax, 0}}
}
