package core

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// voterTargets holds the target numbers of voters of all partitions. They follow from the applied
// state alone, so an outage never lowers them.
type voterTargets struct {
	data, system int
	internal     int             // for the internal keyspaces, including those that do not exist yet
	raised       int             // for a keyspace that asks for five replicas
	keyspaces    []kv.KeyspaceID // the keyspaces whose target is raised, sorted
}

// voterTargets computes the targets. If any keyspace asks for five replicas, the core and the
// internal keyspaces get as many (rule Z5).
func (s *state) voterTargets() voterTargets {
	data, five := s.dataVoters(), min(kv.ReplicasRaised, s.registered())
	t := voterTargets{data: data, system: s.systemVoters(), internal: data, raised: max(data, five)}
	var internal []kv.KeyspaceID
	s.keyspaces.Ascend(func(k keyspaceRecord) bool {
		if k.Own() {
			internal = append(internal, k.ID)
		} else if k.Replicas != 0 && k.Phase != phaseDropping {
			t.keyspaces = append(t.keyspaces, k.ID)
		}
		return true
	})
	if len(t.keyspaces) > 0 {
		t.system = max(t.system, five)
		t.internal = t.raised
		t.keyspaces = append(t.keyspaces, internal...)
		slices.Sort(t.keyspaces)
	}
	return t
}

func (t voterTargets) of(d *kv.Descriptor) int {
	if d.Partition == kv.SystemPartition {
		return t.system
	}
	return t.ofKeyspace(d.Keyspace)
}

func (t voterTargets) ofKeyspace(k kv.KeyspaceID) int {
	if _, ok := slices.BinarySearch(t.keyspaces, k); ok {
		return t.raised
	}
	return t.data
}

func (t voterTargets) ofNew(r *kv.CreateKeyspace) int {
	switch {
	case r.Replicas == kv.ReplicasRaised:
		return t.raised
	case kv.Keyspace{Name: r.Name, Scheme: r.Scheme}.Own():
		return t.internal
	}
	return t.data
}

// isRaised reports whether a partition needs its voters because some keyspace asks for five
// replicas.
func (t voterTargets) isRaised(d *kv.Descriptor) bool {
	return len(t.keyspaces) > 0 && t.of(d) > t.data
}

func (t voterTargets) equal(o voterTargets) bool {
	return t.data == o.data && t.system == o.system && t.internal == o.internal &&
		slices.Equal(t.keyspaces, o.keyspaces)
}

// shrinkGuard delays the removal of surplus voters after a keyspace has returned to three replicas.
// A node that has just failed still counts as live, so the planner could keep two failed voters and
// remove a working one, which would end the quorum (rule Z7).
type shrinkGuard struct {
	raised    []kv.KeyspaceID // voterTargets.keyspaces of the latest plan
	changedAt kv.Instant      // when that list last changed, on the clock leaderEnv.listened
}

func (g *shrinkGuard) observe(t voterTargets, listened kv.Instant) {
	if !slices.Equal(g.raised, t.keyspaces) {
		g.raised = t.keyspaces
		g.changedAt = listened
	}
}

// delays reports whether a step must wait until all voters of its partition have reported again.
func (g *shrinkGuard) delays(x *placement.Operator, nt *nodeTable) bool {
	d, ok := nt.state.partition(x.Partition)
	if !ok || x.Cause != placement.ForSurplus {
		return false
	}
	removed, _ := d.ReplicaOn(x.Node)
	notReported := func(r kv.Replica) bool {
		ns := nt.node(r.Node)
		return r.Role == kv.RoleVoter && (!ns.fullyReported() || ns.lastReportAt() <= g.changedAt)
	}
	return removed.Role == kv.RoleVoter && slices.ContainsFunc(d.Replicas, notReported)
}

// setReplicas changes a keyspace's number of replicas. The planner then adds or removes them.
type setReplicas struct {
	Keyspace kv.KeyspaceID
	Replicas int
}

func (*setReplicas) kind() kind { return kindSetReplicas }

func (c *setReplicas) appendBody(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(c.Keyspace)), uint64(c.Replicas))
}

func (c *setReplicas) decodeBody(d *kv.Decoder) {
	c.Keyspace = kv.KeyspaceID(d.Uvarint(1<<32 - 1))
	c.Replicas = int(d.Uvarint(kv.ReplicasMax))
}

func (c *setReplicas) apply(s *state) result {
	k, ok := s.keyspace(c.Keyspace)
	if !ok || k.dropped() {
		return result{err: kv.Errorf(kv.NotFound, "keyspace %d does not exist", c.Keyspace)}
	}
	if err := kv.CheckReplicas(c.Replicas); err != nil || c.Replicas == cmp.Or(k.Replicas, kv.ReplicasDefault) {
		return result{err: err}
	}
	k.Replicas = c.Replicas
	if k.Replicas == kv.ReplicasDefault {
		k.Replicas = 0
	}
	s.putKeyspace(k)
	return result{}
}

func (c *setReplicas) event(s *state) kv.Event {
	k, _ := s.keyspace(c.Keyspace)
	return kv.Event{Kind: "replicas", Text: fmt.Sprintf("keyspace %q is set to %d replicas", k.Name, c.Replicas)}
}

// createRaised creates a keyspace with five replicas. At is 0 unless the name was used before.
type createRaised struct{ recreateKeyspace }

func (*createRaised) kind() kind { return kindCreateRaised }

func (c *createRaised) apply(s *state) result {
	res := c.recreateKeyspace.apply(s)
	if res.err == nil {
		(&setReplicas{Keyspace: res.keyspace, Replicas: kv.ReplicasRaised}).apply(s)
	}
	return res
}

// withReplicas returns the variant of a creation command for the requested number of replicas.
func withReplicas(c command, replicas int) command {
	if replicas == kv.ReplicasRaised {
		switch c := c.(type) {
		case *createKeyspace:
			return &createRaised{recreateKeyspace{createKeyspace: *c}}
		case *recreateKeyspace:
			return &createRaised{*c}
		}
	}
	return c
}

func (ar *adminRequests) setReplicas(id RequestID, k kv.Keyspace, replicas int) {
	if err := ar.checkReplicas(k, replicas); err != nil {
		ar.env.sink.Reply(id, nil, err)
		return
	}
	w := ar.await(&pendingRequest{id: id, label: fmt.Sprintf("set the replicas of keyspace %q", k.Name)})
	ar.proposeFor(w, &setReplicas{Keyspace: k.ID, Replicas: replicas})
}

// checkReplicas refuses a number of replicas that the cluster cannot provide, or that would make it
// depend on a failure domain (rule Z6). The number 0 selects the default.
func (ar *adminRequests) checkReplicas(k kv.Keyspace, replicas int) *kv.Error {
	s := ar.state
	switch err := kv.CheckReplicas(replicas); {
	case replicas == 0:
		return nil
	case err != nil:
		return err
	case k.Own():
		return kv.Errorf(kv.Invalid,
			"keyspace %q is internal to kvd, and has five replicas whenever another keyspace has: change that keyspace instead",
			k.Name)
	case s.cluster.Replicas > kv.ReplicasDefault:
		return kv.Errorf(kv.Invalid,
			"kvd etcd founded this cluster, so every keyspace has a replica on each member, up to five: add or remove members instead")
	case replicas == kv.ReplicasDefault || replicas == k.Replicas:
		return nil
	case s.remainingNodes() < replicas:
		return kv.Errorf(kv.Invalid,
			"five replicas need five nodes, but the cluster has %d, not counting those that are leaving: add nodes first",
			s.remainingNodes())
	case placement.SafeVoters(s.registeredNodes(), kv.ReplicasDefault, replicas) < replicas:
		return kv.Errorf(kv.Invalid,
			"five replicas would put a majority in a zone or region whose loss the cluster survives now: add nodes to the smaller ones first; kvcli nodes lists the localities")
	}
	return nil
}
