package host

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// readiness records whether this node participates fully in the cluster, so that the next node may
// be stopped. That requires that the core is reachable, the registry has the node's address, every
// replica assigned to the node has caught up, and the node votes in elections. A new node also
// waits for the replicas and votes that placement is about to give it (rule O7).
//
// These conditions are checked until they all hold. After that, only the core must stay reachable,
// because failures of other nodes are no reason to send clients away from this one. A node that
// loses contact with the core starts over.
type readiness struct {
	waits  atomic.Pointer[string]        // the reason why the node is not ready; empty if it is
	joined atomic.Pointer[chan struct{}] // see Joined
	again  atomic.Bool                   // the node has become new again

	rejoined chan struct{} // see Rejoined
}

const (
	readyCheckMin = 25 * time.Millisecond // initial pause between checks
	readyCheckMax = 500 * time.Millisecond
	// readyPauseFactor is the minimum ratio of the pause after a check to the check's duration. It
	// keeps a node with many partitions from dominating the core's load.
	readyPauseFactor = 5
	// readyPauseMax keeps one slow check from delaying the next for long.
	readyPauseMax = 3 * time.Second
	// readyLogEvery is the interval at which a new node logs why it is not ready.
	readyLogEvery = 5 * time.Second
	// leaderlessWaitMax is how long a leaderless partition keeps this node unready. After that,
	// other nodes are assumed to be the cause.
	leaderlessWaitMax = 10 * time.Second
	// missingNodeWait is the time that the core needs to notice an unresponsive node.
	missingNodeWait = 5 * time.Second
	// readyWaitMax is how long a readiness query waits for a positive result. The node prints its
	// ready line shortly before the first check completes.
	readyWaitMax = 300 * time.Millisecond
)

// watchReadiness updates h.readiness until ctx is done.
func (h *Host) watchReadiness(ctx context.Context, r *running) {
	var l *readinessCheck
	pause, logged := readyCheckMin, time.Now()
	wasReady := false
	for {
		begun, waits := time.Now(), h.coreSilent(r)
		if waits != "" {
			l, pause = nil, readyCheckMin
		} else if l == nil || !l.done {
			if l == nil {
				l = newReadinessCheck(h, r, h.readiness.hasJoined())
				l.starting = !wasReady
			}
			waits = l.run(ctx)
			l.done = waits == ""
			pause = min(pause+pause/4, readyCheckMax)
		}
		h.readiness.waits.Store(&waits)
		if waits == "" {
			wasReady, pause = true, cadence.Until(readyCheckMax) // only the core's silence remains to be checked
			h.readiness.markJoined(h.dir)
			h.readiness.markRejoined()
		} else if !h.readiness.hasJoined() && time.Since(logged) >= readyLogEvery {
			logged = time.Now()
			h.retryLog.Info("this new node is not ready yet", "reason", waits)
		}
		if !sleep(ctx, untilNextCheck(pause, time.Since(begun))) {
			return
		}
	}
}

// untilNextCheck returns the pause before the next check, given the duration of the last one.
func untilNextCheck(pause, took time.Duration) time.Duration {
	return min(max(pause, readyPauseFactor*took), readyPauseMax)
}

// notReady returns an error that says what the node is waiting for, or nil if the node becomes
// ready within readyWaitMax.
func (h *Host) notReady() error {
	end := time.Now().Add(readyWaitMax)
	for {
		waits := h.readiness.waits.Load()
		switch {
		case waits != nil && *waits == "":
			return nil
		case time.Now().Before(end):
			time.Sleep(readyCheckMin)
		case waits == nil:
			return kv.Errorf(kv.Unavailable, "the node has just started")
		default:
			return kv.Errorf(kv.Unavailable, "%s", *waits)
		}
	}
}

// awaitCore returns once the core has responded, or after the time that an election takes on busy
// CPUs.
func (r *running) awaitCore(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	for r.coreAnswered() == 0 {
		if !sleep(ctx, readyCheckMin) {
			return
		}
	}
}

// coreAnswered returns when the core last responded to this node, or 0 if it has not responded yet.
func (r *running) coreAnswered() (at kv.Instant) {
	for _, l := range r.loops {
		at = max(at, kv.Instant(l.published.answered.Load()))
	}
	return at
}

// coreSilent returns a description of the problem if the core has never responded or has been
// unresponsive for too long, and "" otherwise.
func (h *Host) coreSilent(r *running) string {
	at := r.coreAnswered()
	silent := time.Duration(r.clock.Now() - at)
	if at != 0 && silent < lifecycle.CoreSilenceMax {
		return ""
	}
	said := "waiting for the cluster's core, which has not responded yet"
	if at != 0 {
		said = fmt.Sprintf("waiting for the cluster's core, which has not responded for %v", silent.Round(time.Second))
	}
	if missing := r.peers.Missing(); len(missing) > 0 {
		said += fmt.Sprintf("; there is no link to nodes %v", missing)
	}
	return said
}

// readinessCheck compares this node's replicas with those that the core has assigned to it.
type readinessCheck struct {
	host       *Host
	running    *running
	begun      time.Time
	settled    bool // the node has been ready before, so it awaits no new replicas
	starting   bool // the node has not been ready since it started
	done       bool
	learner    bool                           // the node is an etcd learner, so its replicas need no votes
	leaderless map[kv.PartitionID]time.Time   // when each partition was first seen without a leader
	commits    map[kv.PartitionID]kv.LogIndex // the leaders' commit indexes at the last check
	silent     map[kv.NodeID]bool             // live leaders that did not respond at the last check
}

func newReadinessCheck(h *Host, r *running, settledBefore bool) *readinessCheck {
	return &readinessCheck{
		host:       h,
		running:    r,
		begun:      time.Now(),
		settled:    settledBefore,
		leaderless: map[kv.PartitionID]time.Time{},
	}
}

// run performs one check. It returns what the node is waiting for, or "" if the node is ready.
func (c *readinessCheck) run(ctx context.Context) string {
	h := c.host
	early := time.Since(c.begun) < max(missingNodeWait, h.options.Timing.Core.SuspectAfter)
	listed := h.registeredAddress()
	if listed != "" && listed != h.address {
		return fmt.Sprintf("waiting until the cluster's registry has this node's address %s instead of %s",
			h.address, listed)
	}
	// The core's count comes first, so that the topology has every replica that it no longer counts.
	waits := c.askRoster(ctx)
	if waits != "" {
		return waits
	}
	a, err := h.askCore(ctx, c.running, &kv.AdminRequest{Topology: &kv.TopologyQuery{}})
	if err != nil {
		return fmt.Sprintf("waiting for the cluster's core to report this node's replicas: %v", err)
	}
	// Another node took this address while this one was down, and may have received its replicas.
	// The node therefore counts as new again (rule O7).
	if c.settled && c.starting && slices.ContainsFunc(a.Topology.Nodes, func(n kv.NodeInfo) bool {
		return n.ID != h.Info().ID && n.Address == h.address && !n.Replaced && n.Nonce != 0
	}) {
		c.settled = false // rule L93
		c.begun = time.Now()
		if err := h.readiness.markNew(h.dir); err != nil {
			return err.Error()
		}
		return "another node has had this node's address, and its replicas may have to move back here"
	}
	before := c.commits
	if c.commits, c.silent, err = c.askLeaders(ctx, a.Topology); err != nil {
		return fmt.Sprintf("waiting for the cluster's core to report which leaders are live: %v", err)
	}
	own, err := c.running.nodeStatus() // last, so that replicas have time to reach the leaders' commit indexes
	if err != nil {
		return err.Error()
	}
	var lacks []string
	others := false
	for _, p := range a.Topology.Partitions {
		if _, mine := p.Descriptor.ReplicaOn(own.Info.ID); !mine {
			others = true
			continue
		}
		why := c.replicaShortfall(&p, own, before)
		if why != "" {
			lacks = append(lacks, why)
		}
	}
	switch {
	case len(lacks) > 0:
		return summary(lacks)
	case listed == "": // the node registry has not arrived from the core yet
		return "waiting for the cluster's registry"
	case c.running.clock.Now() < c.running.votesFrom: // a stopping node could not transfer leadership here yet
		return "waiting until this node may vote again after its restart"
	// Only a new node awaits further replicas, and not if it has one of every partition.
	case c.settled || !others:
	// The core may not have noticed yet that these nodes are silent, so askRoster has not counted
	// their replicas as missing.
	case early && len(c.running.peers.Missing()) > 0:
		return fmt.Sprintf("waiting for nodes %v: this node is new and may have to take over their replicas",
			c.running.peers.Missing())
	}
	return ""
}

// askRoster finds out whether this node is an etcd learner. It returns what the core says that a
// new node must wait for, or "".
func (c *readinessCheck) askRoster(ctx context.Context) string {
	a, err := c.host.askCore(ctx, c.running, &kv.AdminRequest{Status: &kv.StatusQuery{Members: &kv.MembersQuery{}}})
	if err != nil {
		return fmt.Sprintf("waiting for the cluster's core to report whether replicas are missing: %v", err)
	}
	var self kv.Member
	id := c.host.dir.Current().Node
	if i := slices.IndexFunc(a.Members.Members, func(m kv.Member) bool { return m.ID == id }); i >= 0 {
		self = a.Members.Members[i]
	}
	c.learner = self.Learner
	switch {
	case c.settled:
	case !self.Joined || c.host.options.EtcdMember && self.Name == "": // the first name raises the numbers of voters
		return "waiting until the cluster lists this node as a member"
	case self.Awaited > 0:
		return fmt.Sprintf("%d partitions lack replicas, and this new node is expected to receive some", self.Awaited)
	}
	return ""
}

// summary joins the first few descriptions and counts the rest.
func summary(lacks []string) string {
	const namedMax = 3
	if len(lacks) > namedMax {
		lacks = append(lacks[:namedMax:namedMax], fmt.Sprintf("and %d more partitions", len(lacks)-namedMax))
	}
	return strings.Join(lacks, "; ")
}

// askLeaders queries the partitions' leaders. It returns the commit index of each partition whose
// leader responded, and the leaders that did not respond although the core considers them live.
func (c *readinessCheck) askLeaders(
	ctx context.Context, t *kv.Topology,
) (map[kv.PartitionID]kv.LogIndex, map[kv.NodeID]bool, error) {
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
	if len(silent) == 0 || c.host.options.Admin == nil { // without Options.Admin, no other node can be queried
		return commits, nil, nil
	}
	a, err := c.host.askCore(ctx, c.running, &kv.AdminRequest{Status: &kv.StatusQuery{}})
	if err != nil {
		return nil, nil, err
	}
	// A live leader that this node cannot reach keeps it unready. The partitions of any other
	// silent leader count as leaderless, for which replicaShortfall waits only a limited time.
	for _, n := range a.Status.Nodes {
		if n.Liveness != kv.NodeLive {
			delete(silent, n.Info.ID)
		}
	}
	return commits, silent, nil
}

// roleLeader is the role of a leader in a kv.ReplicaStatus.
const roleLeader = "leader"

// nodeStatus returns the status of a node's replicas.
func (c *readinessCheck) nodeStatus(ctx context.Context, id kv.NodeID) (*kv.NodeStatus, error) {
	x := c.running.peers.Get(id)
	switch {
	case x == nil:
		return c.running.nodeStatus()
	case !x.State().Up || c.host.options.Admin == nil:
		return nil, kv.Errorf(kv.Unavailable, "node %d is unreachable", id)
	}
	ctx, cancel := context.WithTimeout(ctx, c.host.callTimeout())
	defer cancel()
	// PassOn marks the call as coming from a node, which exempts it from the limit on client
	// connections. The target serves this request itself, so it needs no forwarding.
	a, err := c.host.options.Admin(wire.PassOn(ctx), c.host.addresses.book.Find(id),
		&kv.AdminRequest{NodeStatus: &kv.NodeQuery{}})
	if err != nil {
		return nil, err
	}
	return a.Node, nil
}

// replicaShortfall describes why this node's replica of a partition is not ready, or returns "". A
// replica has caught up if it has applied its leader's commit index from this check or from the
// previous one; under load it always lags slightly.
func (c *readinessCheck) replicaShortfall(
	info *kv.PartitionInfo, own *kv.NodeStatus, before map[kv.PartitionID]kv.LogIndex,
) string {
	p := info.Descriptor.Partition
	mine, _ := info.Descriptor.ReplicaOn(own.Info.ID)
	i := slices.IndexFunc(own.Replicas, func(r kv.ReplicaStatus) bool {
		return r.Partition == p && r.Replica == mine.ID
	})
	hasRole := mine.Role == kv.RoleVoter || c.learner
	commit, led := c.commits[p]
	if !led && c.silent[info.Leader] {
		delete(c.leaderless, p)
		return fmt.Sprintf("partition %d: its leader, node %d, is unreachable", p, info.Leader)
	}
	if !led {
		since, known := c.leaderless[p]
		if !known {
			since = time.Now()
			c.leaderless[p] = since
		}
		// Waiting would block a rollout. Only a new node may never have received the data.
		if time.Since(since) >= leaderlessWaitMax && (c.settled || i >= 0 && own.Replicas[i].Applied > 0 && hasRole) {
			return ""
		}
		return fmt.Sprintf("partition %d has no leader yet", p)
	}
	delete(c.leaderless, p)
	switch {
	case i < 0:
		return fmt.Sprintf("partition %d: this node's replica has not been created yet", p)
	case !hasRole:
		return fmt.Sprintf("partition %d: this node's replica is still receiving its initial data", p)
	}
	last, known := before[p]
	if has := own.Replicas[i].Applied; has < commit && (!known || has < last) {
		return fmt.Sprintf("partition %d: this node's replica has applied %d of %d log entries", p, has, commit)
	}
	return ""
}
