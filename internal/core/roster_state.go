package core

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// stage is the position of a member in its life cycle. The values are stored and must not change.
type stage uint8

const (
	stageVoter     stage = 0
	stageLearner   stage = 1 // its replicas have no votes
	stagePromoting stage = 2 // receives votes, but is still listed as a learner
	stageRemoving  stage = 3 // its duty is leaving or removed
)

// memberRecord holds the attributes that etcd's member API adds to a registry entry. A node without
// a record is equivalent to one with the zero value.
type memberRecord struct {
	stage    stage
	name     string
	peerURLs []string
}

func (r memberRecord) learner() bool { return r.stage == stageLearner || r.stage == stagePromoting }

func appendMemberRecord(b []byte, r memberRecord) []byte {
	b = kv.AppendString(append(b, byte(r.stage)), r.name)
	b = binary.AppendUvarint(b, uint64(len(r.peerURLs)))
	for _, u := range r.peerURLs {
		b = kv.AppendString(b, u)
	}
	return b
}

func decodeMemberRecord(d *kv.Decoder) memberRecord {
	r := memberRecord{stage: stage(d.Byte()), name: d.String(kv.MemberTextBytesMax)}
	if r.stage > stageRemoving {
		d.Newer("unknown stage %d of a member", r.stage)
	}
	for range d.Count(kv.MemberURLsMax, 1) {
		r.peerURLs = append(r.peerURLs, d.String(kv.MemberTextBytesMax))
	}
	return r
}

func (s *state) putMember(n kv.NodeID, r memberRecord) {
	old, ok := s.roster[n]
	if !ok || old.stage != r.stage || old.name != r.name || !slices.Equal(old.peerURLs, r.peerURLs) {
		s.roster[n] = r
		s.put(idKey(prefixMember, n), appendMemberRecord([]byte{valueFormat}, r))
	}
}

func (s *state) putStage(n kv.NodeID, to stage) {
	r := s.roster[n]
	r.stage = to
	s.putMember(n, r)
}

// mayVote reports whether a node may receive votes, and counts toward the numbers of voters. That
// excludes learners, members that are being removed, and added members that have not joined yet.
func (s *state) mayVote(n kv.NodeInfo) bool {
	r, recorded := s.roster[n.ID]
	votingStage := r.stage != stageLearner && r.stage != stageRemoving
	return !n.Replaced && !s.displaced[n.ID] && (!recorded || n.Nonce != 0 && votingStage)
}

// isMember reports whether etcd's API lists a node. A member that is being removed stays one for as
// long as it has replicas, because tools shut a node down as soon as it is no longer listed (rule
// O3).
func (s *state) isMember(n kv.NodeInfo) bool {
	return !n.Replaced && (s.roster[n.ID].stage != stageRemoving || s.replicas[n.ID] > 0)
}

// addressOf returns the host:port part of a peer URL.
func addressOf(url string) string {
	_, address, _ := strings.Cut(url, "://")
	return address
}

// reachedAt reports whether an address is a node's registered one or is in one of its peer URLs.
func (s *state) reachedAt(n kv.NodeInfo, address string) bool {
	return n.Address == address ||
		slices.ContainsFunc(s.roster[n.ID].peerURLs, func(u string) bool { return addressOf(u) == address })
}

// memberVoters returns the number of voters that the member API gives the core: one on each
// remaining node up to three, or five if data partitions have that many.
func (s *state) memberVoters() int {
	nodes := s.remainingNodes()
	return max(min(nodes, coreVotersKept), placement.Voters(min(s.baseVoters(), CoreVotersMax), nodes))
}

// memberCopies returns the number of voters that gives one to each of up to five etcd members, or 0
// unless kvd etcd founded the cluster (rule O4). It is not stored, so it falls when a node leaves.
func (s *state) memberCopies() int {
	if len(s.roster) == 0 || s.cluster.Replicas < CoreVotersMax {
		return 0
	}
	return min(s.remainingNodes(), CoreVotersMax)
}

// fitVoters raises the target numbers of voters to the number of remaining nodes, up to three, and
// that of the core to memberVoters. If shrink is set, it also lowers targets that exceed the number
// of remaining nodes (rule O4).
func (s *state) fitVoters(shrink bool) {
	nodes := s.remainingNodes()
	fit := func(has, most int) int {
		if shrink && has > nodes {
			has = 0
		}
		return max(has, min(nodes, most))
	}
	if least := fit(s.votersMin, min(s.cluster.Replicas, coreVotersKept)); least != s.votersMin {
		s.votersMin = least
		s.put(keyVotersMin, appendNumber(nil, uint64(least)))
	}
	cluster := *s.cluster
	cluster.Voters = fit(cluster.Voters, s.memberVoters())
	if cluster != *s.cluster {
		s.putCluster(&cluster)
	}
}

// changeMember is the command for a kv.MemberChange. For kv.MemberPromote, record.stage is the
// learner's next stage.
type changeMember struct {
	action      kv.MemberAction
	node        kv.NodeID
	learnersMax int
	record      memberRecord
}

func (*changeMember) kind() kind { return kindChangeMember }

func (c *changeMember) appendBody(b []byte) []byte {
	b = binary.AppendUvarint(append(b, byte(c.action)), uint64(c.node))
	return appendMemberRecord(binary.AppendUvarint(b, uint64(c.learnersMax)), c.record)
}

func (c *changeMember) decodeBody(d *kv.Decoder) {
	c.action = kv.MemberAction(d.Byte())
	if c.action > kv.MemberRemove {
		d.Newer("unknown action %d on a member", c.action)
	}
	c.node = kv.NodeID(d.Uvarint(maxUint64))
	c.learnersMax = int(d.Uvarint(NodesMax))
	c.record = decodeMemberRecord(d)
}

func (c *changeMember) apply(s *state) result {
	if s.cluster == nil {
		return result{err: notInitialized()}
	}
	if c.action == kv.MemberAdd && len(c.record.peerURLs) > 0 {
		return c.add(s)
	}
	n, ok := s.node(c.node)
	if !ok || !s.isMember(n) {
		return result{member: kv.MemberNotFound}
	}
	switch r := s.roster[n.ID]; {
	case c.action == kv.MemberDescribe && len(c.record.peerURLs) > 0:
		return c.describe(s, n)
	case c.action == kv.MemberPromote && !r.learner():
		return result{member: kv.MemberNotLearner}
	case c.action == kv.MemberPromote:
		s.putStage(n.ID, c.record.stage)
		s.fitVoters(false)
	case c.action == kv.MemberRemove:
		return s.beginRemoval(n)
	}
	return result{}
}

// occupants returns the other nodes that use one of the command's peer URLs.
func (c *changeMember) occupants(s *state) []kv.NodeInfo {
	return slices.DeleteFunc(s.nodeList(), func(n kv.NodeInfo) bool {
		return n.ID == c.node || n.Replaced ||
			!slices.ContainsFunc(c.record.peerURLs, func(u string) bool { return s.reachedAt(n, addressOf(u)) })
	})
}

// add registers a node without a nonce. The first node that joins from its address takes the entry.
func (c *changeMember) add(s *state) result {
	occupants := c.occupants(s)
	if slices.ContainsFunc(occupants, s.isMember) {
		return result{member: kv.MemberURLTaken}
	}
	r := memberRecord{peerURLs: c.record.peerURLs}
	if c.learnersMax > 0 {
		learners := slices.DeleteFunc(s.nodeList(), func(n kv.NodeInfo) bool {
			return n.Replaced || s.displaced[n.ID] || !s.roster[n.ID].learner()
		})
		if len(learners) >= c.learnersMax {
			return result{member: kv.MemberTooManyLearners}
		}
		r.stage = stageLearner
	}
	res := (&join{Address: addressOf(r.peerURLs[0])}).register(s, nil)
	if res.err == nil {
		s.putMember(res.node, r)
		for _, n := range occupants { // removed members that have not been retired yet
			s.removeNode(n)
		}
	}
	return res
}

// describe leaves the address of a node that has joined unchanged, because the node registers its
// own address whenever it differs.
func (c *changeMember) describe(s *state, n kv.NodeInfo) result {
	// Only the node itself sends a name. It is not refused, so that nodes can exchange addresses.
	if c.record.name == "" && slices.ContainsFunc(c.occupants(s), s.isMember) {
		return result{member: kv.MemberURLTaken}
	}
	r := s.roster[n.ID]
	r.name = cmp.Or(c.record.name, r.name)
	r.peerURLs = c.record.peerURLs
	s.putMember(n.ID, r)
	if address := addressOf(r.peerURLs[0]); n.Nonce == 0 && n.Address != address {
		n.Address = address
		s.putNode(n)
	}
	s.fitVoters(false) // for a cluster that was founded by two members
	return result{}
}

// beginRemoval marks a member as leaving. It never declares a node lost: until its replicas are
// gone, the node can come back and vote (rule O3).
func (s *state) beginRemoval(n kv.NodeInfo) result {
	voter := s.mayVote(n)
	if voter && s.duties[n.ID] != kv.DutyLeaving && s.remainingNodes() == 1 {
		return result{member: kv.MemberLastVoter}
	}
	s.putStage(n.ID, stageRemoving)
	s.putDuty(n.ID, kv.DutyLeaving)
	if voter && s.remainingNodes() > 0 {
		s.fitVoters(true)
	}
	return result{}
}

// cancelRemoval makes a member that is being removed a voter again, when its duty is reset.
func (s *state) cancelRemoval(n kv.NodeID) {
	if s.roster[n].stage == stageRemoving && s.duties[n] != kv.DutyLeaving {
		s.putStage(n, stageVoter)
		s.fitVoters(false)
	}
}

// event describes the change that the command has made.
func (c *changeMember) event(res result) kv.Event {
	e := kv.Event{Kind: "member", Node: cmp.Or(res.node, c.node)}
	urls, what := strings.Join(c.record.peerURLs, ","), ""
	switch {
	case c.action == kv.MemberAdd && c.learnersMax > 0:
		what = "was added as a learner at " + urls
	case c.action == kv.MemberAdd:
		what = "was added at " + urls
	case c.action == kv.MemberDescribe:
		what = "is listed at " + urls
	case c.action == kv.MemberRemove:
		what = "is being removed"
	case c.record.stage == stagePromoting:
		what = "is being promoted"
	default:
		what = "was promoted"
	}
	e.Text = fmt.Sprintf("etcd member: node %d %s", e.Node, what)
	return e
}
