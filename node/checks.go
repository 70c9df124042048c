package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// DigestTask sums up a partition as of the log entry that asked for it.
type DigestTask struct {
	reader *mvcc.Reader
	span   kv.Span
	gc     kv.Timestamp
	digest Digest
	err    error
}

// Partition is the partition that is summed up.
func (t *DigestTask) Partition() kv.PartitionID { return t.digest.Partition }

// Run is called once, off the loop; it reads the whole partition.
func (t *DigestTask) Run() {
	defer t.reader.Close()
	d, err := t.reader.Digest(t.span, t.gc, ^kv.Timestamp(0))
	t.err = err
	t.digest.Sum = kv.ReplicaDigest{Hash: d.Hash, Keys: d.Keys, Versions: d.Versions}
}

// checks are the comparisons of replicas that leaders on this node have asked for.
type checks struct {
	loop  *loop
	admin *admin
	next  uint64
	open  []*check
}

// check is one comparison. A replica that a snapshot has carried over the command that asks for sums, or that lost the command's answer in a
// crash or on a broken stream, never answers: then everybody is asked once more, at a new index.
type check struct {
	id      uint64
	request RequestID
	rep     *replica
	term    kv.Term
	desc    *kv.Descriptor
	begun   kv.Instant
	until   kv.Instant
	index   kv.LogIndex
	got     []kv.ReplicaDigest
	attempt
}

// attempt is when the sums were asked for.
type attempt struct {
	incomplete bool       // somebody will not answer this time
	again      kv.Instant // not before
	pause      kv.Instant // from one time to the next: it doubles, since each reads everything
}

const (
	checksMax        = 64                                 // at once
	attemptPause     = kv.Instant(500 * time.Millisecond) // the first
	checkTimeout     = kv.Instant(60 * time.Second)
	checkDownTimeout = kv.Instant(2 * time.Second) // for replicas on nodes that do not answer
)

func (c *check) answered(node kv.NodeID) bool {
	return slices.ContainsFunc(c.got, func(g kv.ReplicaDigest) bool { return g.Node == node })
}

// missing counts the replicas that have not answered and are still members: those on nodes that support this one,
// and those on nodes that do not, that is, are most likely down.
func (s *checks) missing(c *check) (here, gone int) {
	for _, r := range c.desc.Replicas {
		now, member := c.rep.group.Descriptor().ReplicaOn(r.Node)
		switch {
		case c.answered(r.Node):
		case member && now.ID == r.ID && (r.Node == s.loop.id.Node || s.loop.groups.Supported(r.Node, c.desc.Partition)):
			here++
		default:
			gone++
		}
	}
	return here, gone
}

// begin proposes an entry at which every replica sums itself up.
func (s *checks) begin(r *replica, id RequestID) {
	if len(s.open) >= checksMax {
		s.admin.reply(id, nil, kv.Errorf(kv.Unavailable, "%d checks are under way, the most that may: try again", checksMax))
		return
	}
	c := &check{request: id, rep: r, term: r.term, desc: r.group.Descriptor(), begun: s.loop.now, until: s.loop.now + checkTimeout}
	s.open = append(s.open, c)
	s.ask(c)
}

// ask proposes the command, under an id of its own each time. A replica that restarts may go over the commands of
// earlier leaders again, and send their sums to this one: the id is of this node and of this life.
func (s *checks) ask(c *check) {
	s.next++
	c.id = uint64(s.loop.id.Node)<<checkNodeShift ^ s.loop.id.Incarnation<<24 ^ (s.next*kv.LoopsMax + uint64(s.loop.id.Loop))
	c.index, c.got, c.incomplete = 0, nil, false
	c.pause = max(attemptPause, 2*c.pause)
	c.again = s.loop.now + c.pause
	c.rep.server.ProposeDigest(c.id)
}

// jumped notes that a replica jumped to an index.
func (s *checks) jumped(from kv.NodeID, p kv.PartitionID, to kv.LogIndex) {
	for _, c := range s.open {
		if c.desc.Partition == p && !c.answered(from) && c.index <= to { // not known yet: it may never answer
			c.incomplete = true
		}
	}
}

// peerLost notes that messages of a node may be lost.
func (s *checks) peerLost(node kv.NodeID) {
	for _, c := range s.open {
		if _, ok := c.desc.ReplicaOn(node); ok && !c.answered(node) {
			c.incomplete = true
		}
	}
}

// checkNodeShift is where the id of a check names the node that asks.
const checkNodeShift = 48

// send gives a sum to the leader, who asked for it.
func (s *checks) send(d Digest) {
	r := s.loop.replicas[d.Partition]
	if r == nil {
		return
	}
	d.Sum.Node = s.loop.id.Node
	to := r.group.LeaderNode()
	if to == 0 && d.Check != 0 { // between two promises; who asked leads, or wants to know nothing any more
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
	if c.answered(from) || len(c.got) > 0 && d.Index != c.index {
		return
	}
	d.Sum.Node = from
	c.got, c.index = append(c.got, d.Sum), d.Index
	if len(c.got) == len(c.desc.Replicas) {
		s.finish(i)
	}
}

func (s *checks) finish(i int) {
	c := s.open[i]
	s.open = slices.Delete(s.open, i, i+1)
	a := &kv.CheckAnswer{Partition: c.desc.Partition, Index: c.index, Equal: len(c.got) == len(c.desc.Replicas), Digests: c.got}
	for _, g := range c.got {
		first := c.got[0]
		a.Equal = a.Equal && g.Hash == first.Hash && g.Keys == first.Keys && g.Versions == first.Versions
	}
	for _, r := range c.desc.Replicas {
		if !c.answered(r.Node) {
			a.Digests = append(a.Digests, kv.ReplicaDigest{Node: r.Node, Missing: true})
		}
	}
	slices.SortFunc(a.Digests, func(x, y kv.ReplicaDigest) int { return cmp.Compare(x.Node, y.Node) })
	s.admin.reply(c.request, &kv.AdminResponse{Check: a}, nil)
}

// tick ends checks whose replicas did not all answer, or whose leadership ended.
func (s *checks) tick() {
	for i := 0; i < len(s.open); {
		c := s.open[i]
		here, gone := s.missing(c)
		switch {
		case !c.rep.leading || c.rep.term != c.term:
			s.open = slices.Delete(s.open, i, i+1)
			s.admin.reply(c.request, nil, notLeader(c.rep.group))
		case s.loop.now > c.until, s.loop.now > c.begun+checkDownTimeout && here == 0:
			s.finish(i)
		case c.incomplete && gone == 0 && s.loop.now >= c.again:
			s.ask(c)
			i++
		default:
			i++
		}
	}
}

func (s *checks) gauges() []Gauge {
	return []Gauge{{"comparisons of replicas", int64(len(s.open)), checksMax, 0}}
}
