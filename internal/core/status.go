package core

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// Topology returns this node's view of a keyspace, its partitions and all nodes. An empty name
// selects all keyspaces. The result is nil if the keyspace does not exist. Partition leaders are
// filled in only on the core's leader.
func (m *Machine) Topology(keyspace string) *kv.Topology {
	if m.lead == nil {
		return m.state.topology(keyspace, nil)
	}
	return m.state.topology(keyspace, &m.lead.partitions)
}

// topology implements Machine.Topology. reported is nil on a node that does not lead the core.
func (s *state) topology(keyspace string, reported *partitionTable) *kv.Topology {
	t := &kv.Topology{ClusterID: s.clusterID(), Nodes: s.nodeList(), LifetimesFrom: s.lifetimesFrom()}
	if keyspace != "" {
		k, ok := s.keyspaceNamed(keyspace)
		if !ok {
			return nil
		}
		t.Keyspaces = []kv.Keyspace{k}
		s.addPartitions(t, k, reported)
		return t
	}
	t.Partitions = slices.Grow(t.Partitions, s.partitions.Len())
	if d, ok := s.partition(kv.SystemPartition); ok {
		t.Partitions = append(t.Partitions, reported.info(d))
	}
	s.keyspaces.Ascend(func(k keyspaceRecord) bool {
		if !k.dropped() {
			t.Keyspaces = append(t.Keyspaces, k.Keyspace)
			s.addPartitions(t, k.Keyspace, reported)
		}
		return true
	})
	return t
}

func (s *state) addPartitions(t *kv.Topology, k kv.Keyspace, reported *partitionTable) {
	s.partitionsOf(k, func(d *kv.Descriptor) bool {
		t.Partitions = append(t.Partitions, reported.info(d))
		return true
	})
}

func (m *Machine) replyTopology(id RequestID, q *kv.TopologyQuery) {
	if q.Time && m.lead != nil {
		m.sink.Reply(id, &kv.AdminResponse{Topology: &kv.Topology{
			ClusterID:     m.state.clusterID(),
			Time:          m.clusterTime(),
			Timelines:     m.state.timelineList(),
			Version:       m.state.version,
			LifetimesFrom: m.state.lifetimesFrom(),
		}}, nil)
		return
	}
	t := m.Topology(q.Keyspace)
	if t == nil && !m.Initialized() {
		m.sink.Reply(id, nil, notInitialized())
		return
	} else if t == nil {
		m.sink.Reply(id, nil, noKeyspace(q.Keyspace))
		return
	}
	if q.Detail && m.lead != nil && m.state.cluster != nil {
		survey := m.survey()
		for i := range t.Partitions {
			t.Partitions[i].Detail = survey.detail(t.Partitions[i].Descriptor)
		}
	}
	m.sink.Reply(id, &kv.AdminResponse{Topology: t}, nil)
}

func (m *Machine) status() *kv.Status {
	s := &kv.Status{
		ClusterID:  m.state.clusterID(),
		CoreLeader: m.opts.Self,
		Version:    m.state.version,
	}
	s.Held = m.lead.holds.lowest(m.lead.oracle.limit)
	s.HeldUntil = m.lead.holds.until(m.lead.oracle.limit)
	s.HeldBy = m.lead.holds.oldest(m.lead.oracle.limit).owner
	m.backupStatus(s)
	problems := &problemList{status: s}
	m.lead.versions.survey().addTo(problems)
	m.state.contradictionStatus(problems)
	m.state.alarmStatus(problems)
	m.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		m.lead.nodes.nodeStatus(s, n, problems)
		m.lead.nodes.problemStatus(n, problems)
		return true
	})
	survey, sizes := m.survey(), map[kv.KeyspaceID]size{}
	m.state.partitions.Ascend(func(d *kv.Descriptor) bool {
		ps := m.lead.partitions.peek(d.Partition)
		survey.addBlockers(d, ps)
		if !m.state.dropped(d) {
			survey.partitionStatus(d, ps, problems)
			sum := sizes[d.Keyspace]
			sizes[d.Keyspace] = size{bytes: sum.bytes + ps.size.bytes, history: sum.history + ps.size.history}
		}
		return true
	})
	if survey.targets.data == pairNodes {
		problems.add(kv.SortAdvice, pairAdvice)
	}
	survey.spareRelays = survey.addRelays(problems)
	s.Losses = survey.exposure.Losses()
	s.Losses[0].Keyspaces = survey.tolerances(problems) // the first tier is that of nodes
	m.historyStatus(sizes, problems)
	for i := range s.Nodes {
		s.Nodes[i].Left = survey.blockersOf(s.Nodes[i].Info.ID)
	}
	m.lead.policies.quotaStatus(problems)
	m.timeStatus(problems)
	for _, advice := range m.lead.plans.advice {
		problems.add(kv.SortAdvice, advice)
	}
	m.lead.drops.transactionStatus(problems)
	for _, o := range m.lead.operators.running {
		if o.moveTo == 0 && !o.optional() {
			problems.addf(kv.ProblemRepairs, "partition %d: %v", o.partition, o)
		}
	}
	problems.end()
	return s
}

func (nt *nodeTable) nodeStatus(s *kv.Status, n kv.NodeInfo, problems *problemList) {
	ns := nt.node(n.ID)
	r := kv.NodeReport{
		Info:      n,
		Liveness:  nt.liveness(n.ID),
		LastHeard: nt.silence(n.ID),
		Leaders:   len(ns.leads),
		Replicas:  ns.replicas(),
		Bytes:     ns.bytes(),
	}
	r.Duty = nt.state.duties[n.ID]
	r.Disk = ns.disk()
	r.CPU = ns.load().CPU
	r.RoundTrips = nt.roundTripStatus(n.ID)
	if r.Duty == kv.DutyRemoved { // a removed node's last report is obsolete
		r = kv.NodeReport{
			Info:      n,
			Liveness:  kv.NodeRemoved,
			LastHeard: r.LastHeard,
			Duty:      r.Duty,
			Replicas:  nt.state.replicas[n.ID],
		}
	} else if n.Replaced {
		r.Liveness = kv.NodeReplaced
	}
	s.Nodes = append(s.Nodes, r)
	switch {
	case n.Replaced:
	case r.Liveness != kv.NodeLive && nt.state.displaced[n.ID]:
		problems.addf(kv.ProblemNodes,
			"node %d is dead, and a node with another data directory has its address %s; until its %d replicas are rebuilt, it can return with its own directory at any address",
			n.ID, n.Address, nt.state.replicas[n.ID])
	case r.Liveness != kv.NodeLive:
		problems.addf(kv.ProblemNodes, "node %d at %s is %v: no response for %v",
			n.ID, n.Address, r.Liveness, r.LastHeard.Round(100*time.Millisecond))
	case ns.full():
		problems.addf(kv.ProblemNodes, "the disk of node %d at %s is full: free some space there", n.ID, n.Address)
	case placement.NearlyFull(r.Disk):
		problems.addf(kv.ProblemNodes,
			"the disk of node %d at %s is nearly full (%d MiB free): free some space there, or start another node",
			n.ID, n.Address, r.Disk.Free>>20)
	case ns.slow():
		problems.addf(kv.ProblemNodes,
			"the disk of node %d at %s is slow or stalled: check the device and other processes that use it",
			n.ID, n.Address)
	case ns.draining():
		problems.addf(kv.ProblemNodes, "node %d at %s is draining; partitions that it still leads: %d",
			n.ID, n.Address, len(ns.leads))
	}
}

func (s *survey) partitionStatus(d *kv.Descriptor, ps *partitionState, problems *problemList) {
	counts, now := &problems.status.Partitions, s.env.now
	counts.Total++
	// The first election after a split is part of the split, so the partition does not count as
	// leaderless.
	justSplit := ps.split.lastSplitAt != 0 && now < ps.split.lastSplitAt.Add(s.env.opts.SuspectAfter)
	led := s.live(ps.leader) || ps.term == 0 && justSplit
	healthy := 0
	for _, r := range d.Replicas {
		if s.healthy(ps, r) {
			healthy++
		}
	}
	s.addSpare(d, healthy)
	switch young := time.Duration(s.env.listened) < s.env.opts.SuspectAfter; {
	case !led && young:
		counts.Unknown++
	case slices.Contains(s.suspended, ReplicaRef{Partition: d.Partition}):
		counts.Unavailable++
		problems.addf(kv.ProblemUnavailable, "partition %d serves no requests, because its replicas differ", d.Partition)
	case !led:
		counts.Unavailable++
		problems.addf(kv.ProblemUnavailable, "partition %d has no leader", d.Partition)
	case healthy < s.targets.of(d):
		counts.UnderReplicated++
		problems.addf(kv.ProblemUnderReplicated, "partition %d has %d healthy voters, but needs %d",
			d.Partition, healthy, s.targets.of(d))
	}
	s.domainStatus(d, ps, problems)
	for _, r := range ps.damaged {
		problems.addf(kv.ProblemDamaged, "replica %d of partition %d on node %d is damaged",
			r, d.Partition, d.NodeOf(r))
	}
	if ps.failure.why != "" && !ps.failure.quiet && now < ps.failure.at.Add(s.env.opts.OperatorPause) {
		problems.addf(kv.ProblemTroubles, "partition %d: %s", d.Partition, ps.failure.why)
	}
}

func (s *survey) detail(d *kv.Descriptor) *kv.PartitionDetail {
	ps, now := s.partitions.peek(d.Partition), s.env.now
	var own kv.Status
	s.partitionStatus(d, ps, &problemList{status: &own})
	if a, ok := s.state.compared.alarms[d.Partition]; ok {
		own.Unhealthy = append(own.Unhealthy, a.text)
	}
	rate := ps.place.currentDemand(now)
	x := &kv.PartitionDetail{
		Requests: rate.requests,
		Written:  rate.written,
		Trouble:  strings.Join(own.Unhealthy, "; "),
		Reason:   ps.reason,
	}
	if now < ps.split.skewUntil && ps.split.skew != kv.SkewNone {
		x.Skew = ps.split.skew
		x.SkewKey = ps.split.skewKey
	}
	switch {
	case ps.operator != nil:
		x.Reason = ps.operator.String()
	case now < ps.failure.until && ps.failure.why != "":
		x.Reason = ps.failure.why
	case x.Reason == "" && d.Generation == 1:
		x.Reason = "initial placement, based on failure domains and replica counts"
	}
	return x
}

// problemList counts the problems of a status. It limits the number of messages per category, so
// that one category cannot flood the status.
type problemList struct{ status *kv.Status }

func (c *problemList) add(sort, sentence string) {
	s := c.status
	if sort == kv.SortAdvice {
		if len(s.Advice) < unhealthyNamesMax {
			s.Advice = append(s.Advice, sentence)
		}
		return
	}
	i := slices.IndexFunc(s.Problems, func(p kv.ProblemCount) bool { return p.Sort == sort })
	if i < 0 {
		i = len(s.Problems)
		s.Problems = append(s.Problems, kv.ProblemCount{Sort: sort})
	}
	s.Problems[i].Count++
	if s.Problems[i].Count <= unhealthyNamesMax {
		s.Unhealthy = append(s.Unhealthy, sentence)
	}
}

func (c *problemList) addf(sort, format string, args ...any) {
	c.add(sort, fmt.Sprintf(format, args...))
}

func (c *problemList) end() {
	for _, p := range c.status.Problems {
		if p.Count > unhealthyNamesMax {
			more := fmt.Sprintf("and %d more %s", p.Count-unhealthyNamesMax, p.Sort)
			c.status.Unhealthy = append(c.status.Unhealthy, more)
		}
	}
}
