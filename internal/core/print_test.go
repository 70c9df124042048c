package core

import (
	"fmt"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

func commandString(c command) string {
	switch c := c.(type) {
	case *initCluster:
		return fmt.Sprintf("init %d, %d founders, system %s, %s", c.ClusterID, len(c.Founders), descriptorString(c.System), commandString(&c.Default))
	case *join:
		return fmt.Sprintf("join %s %q nonce=%d", c.Address, c.Locality, c.Nonce)
	case *createKeyspace:
		return fmt.Sprintf("create %q %v split=%q on %v", c.Name, c.Scheme, c.SplitAt, c.Placement)
	case *dropKeyspace:
		return fmt.Sprintf("drop keyspace %d", c.Keyspace)
	case *keyspaceReady:
		return fmt.Sprintf("ready keyspace %d", c.Keyspace)
	case *forgetKeyspace:
		return fmt.Sprintf("forget keyspace %d", c.Keyspace)
	case *putDescriptor:
		return "put " + descriptorString(c.Descriptor)
	case *setKeyspace:
		return fmt.Sprintf("set keyspace %d: retention %v", c.Keyspace, c.Retention)
	case *recordTime:
		return fmt.Sprintf("record time %+v", *c)
	case *extendBound:
		return fmt.Sprintf("extend to %d", c.Bound.UnixMillis()-1_700_000_000_000)
	case *raiseVersion:
		return fmt.Sprintf("version %d", c.Version)
	case *sealKeyspace:
		return fmt.Sprintf("seal keyspace %d", c.Keyspace)
	}
	return strings.TrimPrefix(fmt.Sprintf("%T", c), "*core.")
}

func descriptorString(d *kv.Descriptor) string {
	var rs []string
	for _, r := range d.Replicas {
		s := fmt.Sprintf("%d@%d", r.ID, r.Node)
		if r.Role == kv.RoleLearner {
			s += "(learner)"
		}
		rs = append(rs, s)
	}
	return fmt.Sprintf("p%d/g%d[%s]", d.Partition, d.Generation, strings.Join(rs, " "))
}

func orderString(o Order) string {
	switch {
	case o.Create != nil:
		return "create " + descriptorString(o.Create)
	case o.Join != nil:
		return fmt.Sprintf("join as %d %s", o.Join.Replica, descriptorString(o.Join.Descriptor))
	case o.Drop != nil:
		return fmt.Sprintf("drop p%d replica %d", o.Drop.Partition, o.Drop.Replica)
	case o.ChangeReplicas != nil:
		c := o.ChangeReplicas
		return fmt.Sprintf("change p%d/g%d add=%d remove=%d: %s", c.Partition, c.Generation, c.Add, c.Remove, c.Reason)
	case o.Seal != nil:
		return fmt.Sprintf("seal p%d", o.Seal.Partition)
	case o.Compare != nil:
		return fmt.Sprintf("compare p%d", o.Compare.Partition)
	case o.Split != nil:
		return fmt.Sprintf("split p%d/g%d new=%d load=%v", o.Split.Partition, o.Split.Generation, o.Split.New, o.Split.ByLoad)
	case o.MoveLeader != nil:
		return fmt.Sprintf("move leader of p%d to %d: %s", o.MoveLeader.Partition, o.MoveLeader.To, o.MoveLeader.Reason)
	}
	return "?"
}

func responseString(r *kv.AdminResponse) string {
	switch {
	case r.Join != nil:
		return fmt.Sprintf("node %d of cluster %d, which has %d nodes", r.Join.Node, r.Join.ClusterID, len(r.Join.Nodes))
	case r.Topology != nil:
		return "\n" + topologyString(r.Topology)
	case r.Status != nil:
		return "\n" + statusString(r.Status)
	}
	return "ok"
}

func topologyString(t *kv.Topology) string {
	var b strings.Builder
	for _, k := range t.Keyspaces {
		fmt.Fprintf(&b, "  keyspace %d %q %v(%d)\n", k.ID, k.Name, k.Scheme, k.Partitions)
	}
	for _, p := range t.Partitions {
		fmt.Fprintf(&b, "  %s %q..%q leader=%d term=%d\n", descriptorString(p.Descriptor), p.Descriptor.Span.Start, p.Descriptor.Span.End, p.Leader, p.Term)
	}
	for _, n := range t.Nodes {
		fmt.Fprintf(&b, "  %s\n", nodeString(n))
	}
	return strings.TrimSuffix(b.String(), "\n")
}

func nodeString(n kv.NodeInfo) string {
	s := fmt.Sprintf("node %d %s %q", n.ID, n.Address, n.Locality)
	if n.Core {
		s += " core"
	}
	if n.Replaced {
		s += " replaced"
	}
	return s
}

func statusString(s *kv.Status) string {
	var b strings.Builder
	for _, n := range s.Nodes {
		fmt.Fprintf(&b, "  %s: %v, heard %v ago, %d leaders, %d replicas\n", nodeString(n.Info), n.Liveness, n.LastHeard, n.Leaders, n.Replicas)
	}
	fmt.Fprintf(&b, "  partitions: %+v", s.Partitions)
	for _, u := range s.Unhealthy {
		fmt.Fprintf(&b, "\n  ! %s", u)
	}
	return b.String()
}
