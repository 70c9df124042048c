package cli

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/transport/linkmap"
	"github.com/kvd-db/kvd/kv"
)

const (
	// linksTimeout limits a survey. A node that misses it is judged by the reports of its peers.
	linksTimeout = time.Second
	// linksRoundTrips is added to it, for a new connection with TLS and the query.
	linksRoundTrips = 7
	// linksSettle is the pause before a second survey. Within it, a node that has just started opens
	// its links, and the links to a node that has just vanished all time out.
	linksSettle = time.Second
	// linksLinger exceeds the time for which a link to a vanished machine stays open (L88).
	linksLinger = 6 * time.Second
)

// surveyLinks asks all nodes of a status for their links.
func surveyLinks(ctx context.Context, admin clusterAdmin, st *kv.Status) linkmap.Map {
	ctx, cancel := context.WithTimeout(ctx, linksTimeout+linksRoundTrips*admin.Router().Distance())
	defer cancel()
	reports := make([]*kv.NodeStatus, len(st.Nodes))
	var asking sync.WaitGroup
	for i, n := range st.Nodes {
		if n.Info.Replaced {
			continue
		}
		asking.Go(func() {
			a, err := admin.Router().AskNode(ctx, n.Info.Address,
				&kv.AdminRequest{NodeStatus: &kv.NodeQuery{Peers: true}})
			if err == nil && a.Node != nil && a.Node.Info.ID == n.Info.ID {
				reports[i] = a.Node
			}
		})
	}
	asking.Wait()
	m := linkmap.Map{}
	for _, r := range reports {
		if r != nil {
			m[r.Info.ID] = r.Peers
		}
	}
	return m
}

// addBrokenLinks adds to a status the broken links that the core's leader does not know of, and
// returns the nodes' reports. A stale status was built from such reports, and names its links
// already. A link counts only if a second survey confirms it, unless there is no time left for
// that.
func addBrokenLinks(ctx context.Context, admin clusterAdmin, st *kv.Status) linkmap.Map {
	if st.Stale {
		return nil
	}
	m := surveyLinks(ctx, admin, st)
	broken := linkmap.Unreported(m.Broken(), st)
	if len(broken) > 0 {
		pause(ctx, linksSettle)
		if again := surveyLinks(ctx, admin, st); ctx.Err() == nil {
			m = again
			lasting := m.Broken()
			broken = slices.DeleteFunc(broken, func(l linkmap.Link) bool { return !slices.Contains(lasting, l) })
		}
	}
	st.Unhealthy = append(st.Unhealthy, linkmap.Describe(broken)...)
	return m
}

// checkLost refuses to declare a node lost that a live node reaches. It only warns of a running node
// that is cut off from all live nodes, because removing it may be the only way to repair the cluster.
// The core's leader refuses a node that it hears itself.
func (c *invocation) checkLost(ctx context.Context, admin clusterAdmin, id kv.NodeID) error {
	st, err := admin.Status(ctx)
	if err != nil {
		return err
	}
	live := map[kv.NodeID]bool{}
	for _, n := range st.Nodes {
		live[n.Info.ID] = n.Liveness == kv.NodeLive
	}
	if live[id] {
		return nil
	}
	for end := time.Now().Add(linksLinger); ; {
		m := surveyLinks(ctx, admin, st)
		if ctx.Err() != nil {
			return kv.Errorf(kv.Timeout, "the check that no node reaches node %d did not finish; try again with a longer --timeout", id)
		}
		witnesses := slices.DeleteFunc(m.ReachedBy(id), func(n kv.NodeID) bool { return !live[n] })
		if len(witnesses) == 0 {
			if m.Running()[id] {
				warnf(c, "node %d is running, but is cut off from the cluster; if the network is repaired, it returns with its data", id)
			}
			return nil
		}
		// A node that responds is not a vanished machine whose links have yet to time out.
		if _, responds := m[id]; responds || time.Now().After(end) {
			return kv.Errorf(kv.Unavailable, "node %d cannot be declared lost, because it is reachable from %s; "+
				"repair the links that kvcli status names, or stop the node and try again", id, linkmap.Named(witnesses))
		}
		pause(ctx, linksSettle/4)
	}
}
