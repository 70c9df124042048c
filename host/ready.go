package host

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/wire"
)

// readiness says whether this node does its part in the cluster, so that the next one may be stopped: the core is in reach,
// the registry has the node's address, each replica that the core gives it has caught up, and it takes part in elections.
//
// All of that is looked at until it is so. From then on the core alone has to stay in reach: what other nodes lose is no
// reason to send clients away from this one. A node that has lost the core begins anew.
type readiness struct {
	waits atomic.Pointer[string] // what is waited for; empty: nothing
}

const (
	readyCheckMin = 25 * time.Millisecond // from one look to the next, at first
	readyCheckMax = 500 * time.Millisecond
	// lookShare keeps the looks of a node with many partitions from being most of what the core does.
	readyPauseFactor = 5
	// lookPauseMax keeps one slow look from putting off the next for long.
	readyPauseMax = 3 * time.Second
	// coreSilenceMax is longer than the core takes to find a new leader, and than its idle nodes leave it alone.
	coreSilenceMax = 10 * time.Second
	// leaderPatience is how long a partition may have no leader before that counts as the fault of others.
	leaderlessWaitMax = 10 * time.Second
	// toComePatience is how long a new node waits for replicas of others, after its own last lacked something.
	newReplicasWaitMax = 2 * time.Minute
	// gonePatience is when the core knows of a node that it is silent.
	missingNodeWait = 5 * time.Second
	// readyPatience is how long a question waits for a yes: the node says that it is ready a moment before all has been looked at.
	readyWaitMax = 300 * time.Millisecond
)

// watchReadiness keeps looking.
func (h *Host) watchReadiness(ctx context.Context, r *running) {
	var l *readinessCheck
	pause, settledBefore := readyCheckMin, false
	for {
		begun, waits := time.Now(), h.coreSilent(r)
		if waits != "" {
			l, pause = nil, readyCheckMin
		} else if l == nil || !l.done {
			if l == nil {
				l = newReadinessCheck(h, r, settledBefore)
			}
			waits = l.run(ctx)
			l.done = waits == ""
			settledBefore = settledBefore || l.done
			pause = min(2*pause, readyCheckMax)
		}
		h.readiness.waits.Store(&waits)
		if !sleep(ctx, untilNextCheck(pause, time.Since(begun))) {
			return
		}
	}
}

// untilNextLook is the pause after a look that took so long.
func untilNextCheck(pause, took time.Duration) time.Duration {
	return min(max(pause, readyPauseFactor*took), readyPauseMax)
}

// notReady is what is waited for, as an error.
func (h *Host) notReady() error {
	for end := time.Now().Add(readyWaitMax); ; time.Sleep(readyCheckMin) {
		waits := h.readiness.waits.Load()
		switch {
		case waits != nil && *waits == "":
			return nil
		case time.Now().Before(end):
		case waits == nil:
			return kv.Errorf(kv.Unavailable, "the node has just started")
		default:
			return kv.Errorf(kv.Unavailable, "%s", *waits)
		}
	}
}

// coreAnswered is when the core last answered this node; 0: not yet.
func (r *running) coreAnswered() (at kv.Instant) {
	for _, l := range r.loops {
		at = max(at, kv.Instant(l.published.answered.Load()))
	}
	return at
}

// coreSilent says since when the core has not answered, if that is too long.
func (h *Host) coreSilent(r *running) string {
	at := r.coreAnswered()
	silent := time.Duration(r.clock.Now() - at)
	if at != 0 && silent < coreSilenceMax {
		return ""
	}
	said := "waiting for the cluster's core, which has not answered yet"
	if at != 0 {
		said = fmt.Sprintf("waiting for the cluster's core, which has not answered for %v", silent.Round(time.Second))
	}
	if missing := r.peers.Missing(); len(missing) > 0 {
		said += fmt.Sprintf("; there is no link to the nodes %v", missing)
	}
	return said
}

// readinessCheck compares what this node has with what the core gives it.
type readinessCheck struct {
	host         *Host
	running      *running
	begun        time.Time
	settled      bool // before, since the start: what was to come has come
	done         bool
	incompleteAt time.Time                      // when this node's own replicas last lacked something, or the look began
	leaderless   map[kv.PartitionID]time.Time   // since when
	commits      map[kv.PartitionID]kv.LogIndex // of the leaders, at the last look
	silent       map[kv.NodeID]bool             // leaders that are live, but gave no answer at the last look
}

func newReadinessCheck(h *Host, r *running, settledBefore bool) *readinessCheck {
	now := time.Now()
	return &readinessCheck{host: h, running: r, begun: now, incompleteAt: now, settled: settledBefore, leaderless: map[kv.PartitionID]time.Time{}}
}

// run says what is missing.
func (c *readinessCheck) run(ctx context.Context) string {
	h := c.host
	listed := h.registeredAddress()
	if listed != "" && listed != h.address {
		return fmt.Sprintf("waiting until the cluster's registry has this node's address %s instead of %s", h.address, listed)
	}
	a, err := h.askCore(ctx, c.running, &kv.AdminRequest{Topology: &kv.TopologyQuery{}})
	if err != nil {
		return fmt.Sprintf("waiting for the cluster's core to say which replicas this node should have: %v", err)
	}
	before := c.commits
	if c.commits, c.silent, err = c.askLeaders(ctx, a.Topology); err != nil {
		return fmt.Sprintf("waiting for the cluster's core to say which leaders are live: %v", err)
	}
	own, err := c.running.nodeStatus() // after the leaders: what they had then, this node may have by now
	if err != nil {
		return err.Error()
	}
	var lacks []string
	member, others := false, false
	for _, p := range a.Topology.Partitions {
		if _, mine := p.Descriptor.ReplicaOn(own.Info.ID); !mine {
			others = others || c.commits[p.Descriptor.Partition] != 0
			continue
		}
		member = true
		if why := c.replicaShortfall(&p, own, before); why != "" {
			lacks = append(lacks, why)
		}
	}
	switch {
	case len(lacks) > 0:
		c.incompleteAt = time.Now()
		return summary(lacks)
	case listed == "": // it comes with the core's replica, or after the first report
		return "waiting for the cluster's registry"
	case c.running.clock.Now() < c.running.votesFrom: // a node that stops now could not hand over to this one
		return "waiting until this node may vote again after its start"
	case others && c.awaitsMore(member):
		return c.awaitsReplicas(ctx, a.Topology)
	}
	return ""
}

// summary names the first few things.
func summary(lacks []string) string {
	const namedMax = 3
	if len(lacks) > namedMax {
		lacks = append(lacks[:namedMax:namedMax], fmt.Sprintf("and %d more partitions", len(lacks)-namedMax))
	}
	return strings.Join(lacks, "; ")
}

// askLeaders is up to where the partitions are committed, of those whose leaders answer, and which leaders do not
// although they are live.
func (c *readinessCheck) askLeaders(ctx context.Context, t *kv.Topology) (map[kv.PartitionID]kv.LogIndex, map[kv.NodeID]bool, error) {
	commits, asked, silent := map[kv.PartitionID]kv.LogIndex{}, map[kv.NodeID]bool{}, map[kv.NodeID]bool{}
	for _, p := range t.Partitions {
		if p.Leader == 0 || asked[p.Leader] {
			continue
		}
		asked[p.Leader] = true
		status, err := c.nodeStatus(ctx, p.Leader)
		if err != nil {
			silent[p.Leader] = true
			continue
		}
		for _, r := range status.Replicas {
			if r.Role == roleLeader {
				commits[r.Partition] = r.Commit
			}
		}
	}
	if len(silent) == 0 || c.host.options.Admin == nil { // without Admin nobody can be asked, ever
		return commits, nil, nil
	}
	a, err := c.host.askCore(ctx, c.running, &kv.AdminRequest{Status: &kv.StatusQuery{}})
	if err != nil {
		return nil, nil, err
	}
	for _, n := range a.Status.Nodes {
		if n.Liveness != kv.NodeLive {
			delete(silent, n.Info.ID)
		}
	}
	return commits, silent, nil
}

// roleLeader is the role of a leader in a kv.ReplicaStatus.
const roleLeader = "leader"

// nodeStatus is what a node says of its replicas.
func (c *readinessCheck) nodeStatus(ctx context.Context, id kv.NodeID) (*kv.NodeStatus, error) {
	x := c.running.peers.Get(id)
	switch {
	case x == nil:
		return c.running.nodeStatus()
	case !x.State().Up || c.host.options.Admin == nil:
		return nil, kv.Errorf(kv.Unavailable, "node %d cannot be asked", id)
	}
	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
	defer cancel()
	// The mark lets the call in when clients have all connections. Each node answers this question itself.
	a, err := c.host.options.Admin(wire.PassOn(ctx), c.host.addresses.book.Find(id), &kv.AdminRequest{NodeStatus: &kv.NodeQuery{}})
	if err != nil {
		return nil, err
	}
	return a.Node, nil
}

// shortOf says what this node's replica of a partition is short of. It has caught up if it has what its leader had at this
// look, or at the one before: while there is load it is always a little behind.
func (c *readinessCheck) replicaShortfall(info *kv.PartitionInfo, own *kv.NodeStatus, before map[kv.PartitionID]kv.LogIndex) string {
	p := info.Descriptor.Partition
	mine, _ := info.Descriptor.ReplicaOn(own.Info.ID)
	commit, led := c.commits[p]
	if !led && c.silent[info.Leader] {
		delete(c.leaderless, p)
		return fmt.Sprintf("partition %d: its leader, node %d, cannot be asked", p, info.Leader)
	}
	if !led {
		since, known := c.leaderless[p]
		if !known {
			since = time.Now()
			c.leaderless[p] = since
		}
		if time.Since(since) >= leaderlessWaitMax {
			return ""
		}
		return fmt.Sprintf("partition %d has no leader yet", p)
	}
	delete(c.leaderless, p)
	i := slices.IndexFunc(own.Replicas, func(r kv.ReplicaStatus) bool { return r.Partition == p && r.Replica == mine.ID })
	switch {
	case i < 0:
		return fmt.Sprintf("partition %d: this node's replica is still to be made", p)
	case mine.Role != kv.RoleVoter:
		return fmt.Sprintf("partition %d: this node's replica is being filled", p)
	}
	last, known := before[p]
	if has := own.Replicas[i].Applied; has < commit && (!known || has < last) {
		return fmt.Sprintf("partition %d: this node's replica has applied %d of %d log entries", p, has, commit)
	}
	return ""
}

// awaitsMore says whether replicas of others are worth waiting for. What lies elsewhere may lack replicas for ever: a node
// that has some of its own, all caught up, does not wait for that long.
func (c *readinessCheck) awaitsMore(member bool) bool {
	return !c.settled && (!member || time.Since(c.incompleteAt) < newReplicasWaitMax)
}

// awaitsReplicas says whether a node whose disk is new may still be given replicas, in place of those that were lost.
func (c *readinessCheck) awaitsReplicas(ctx context.Context, t *kv.Topology) string {
	h := c.host
	replacesNode := slices.ContainsFunc(t.Nodes, func(n kv.NodeInfo) bool { return n.Replaced && n.Address == h.address })
	if h.dir.Current().Incarnation > 1 && !replacesNode {
		return ""
	}
	missing := c.running.peers.Missing()
	if len(missing) > 0 && time.Since(c.begun) < max(missingNodeWait, h.options.Timing.Core.SuspectAfter) {
		return fmt.Sprintf("waiting for the nodes %v: this node is new, and may have to take their replicas", missing)
	}
	a, err := h.askCore(ctx, c.running, &kv.AdminRequest{Status: &kv.StatusQuery{}})
	if err != nil {
		return fmt.Sprintf("waiting for the cluster's core to say whether replicas are missing: %v", err)
	}
	if n := a.Status.Partitions; n.UnderReplicated+n.Unknown > 0 {
		return fmt.Sprintf("%d partitions lack replicas, and this node is new: it is to take some", n.UnderReplicated+n.Unknown)
	}
	return ""
}
