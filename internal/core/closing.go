package core

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// closeWaitMax is how long a request waits for a dropped keyspace to stop serving. It covers
// several elections. A partition without a quorum cannot be sealed, and must not keep its name in
// use.
const closeWaitMax = kv.Instant(3 * time.Second)

// closings delays the response to a drop, and the creation of a keyspace, until the dropped
// keyspaces of that name have stopped serving (rule Q10). Clients with an old map would still use
// them.
type closings struct {
	env   *leaderEnv
	state *state
	drops *drops
	admin *adminRequests

	waiting []closing
}

type closing struct {
	request *pendingRequest
	name    string
	since   kv.Instant // on the clock leaderEnv.listened
	resume  func()
}

// await calls resume once the name is closed, unless the request has ended by then.
func (cl *closings) await(w *pendingRequest, name string, resume func()) {
	if c := (closing{w, name, cl.env.listened, resume}); !cl.poll(c) {
		cl.waiting = append(cl.waiting, c)
	}
}

func (cl *closings) tick() { cl.waiting = slices.DeleteFunc(cl.waiting, cl.poll) }

// poll resumes a request if it can, and reports whether its wait is over.
func (cl *closings) poll(c closing) (over bool) {
	if !cl.admin.isWaiting(c.request) {
		return true
	}
	over = true
	if cl.env.listened-c.since < closeWaitMax {
		cl.state.keyspaces.Ascend(func(k keyspaceRecord) bool {
			over = k.Name != c.name || !k.dropped() || cl.drops.close(k)
			return over
		})
	}
	if over {
		c.resume()
	}
	return over
}

// close reports whether a dropped keyspace has stopped serving, or has had its time to do so.
// Otherwise it repeats the seal orders without waiting for their next round.
func (dr *drops) close(k keyspaceRecord) bool {
	open := dr.state.idsOf(k.Keyspace)
	if !k.Sealing {
		// A keyspace that has drained was sealed before. One that skipped the sealing, or whose
		// drop was forced, may serve until its replicas are deleted.
		return slices.Contains(dr.state.drops.drained, k.ID) || !slices.ContainsFunc(open, dr.hasLiveReplica)
	}
	x := dr.sealingOf(k.ID)
	open = slices.DeleteFunc(open, func(p kv.PartitionID) bool { return x.sealed[p] || x.drained[p] })
	if len(x.unsent) == 0 {
		x.unsent = open
	}
	return len(open) == 0 || dr.env.listened-x.since >= closeWaitMax
}

// hasLiveReplica reports whether a live node has yet to delete its replica of a dropped partition.
func (dr *drops) hasLiveReplica(p kv.PartitionID) bool {
	return slices.ContainsFunc(dr.partitions.peek(p).orders, func(o *order) bool {
		return dr.nodes.liveness(o.to) == kv.NodeLive
	})
}
