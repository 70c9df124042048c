package replication

import "github.com/kvd-db/kvd/kv"

// leaderState is the state that only a leader uses.
type leaderState struct {
	lease    lease
	confirm  confirmation
	appends  appendFilter
	transfer transfer

	awake        bool
	uncommitted  uncommitted
	pendingSince kv.Instant // since when proposals have waited without progress; 0 if none (L68)

	// announced is the highest commit index sent to a follower, and delivered is the last index
	// passed to Env.Apply. Their difference tells whether a follower can be ahead of the leader's
	// own state machine (see Set.FollowersAhead).
	announced, delivered kv.LogIndex
}

func newLeaderState(g *Group) leaderState {
	return leaderState{
		lease:    lease{group: g},
		confirm:  confirmation{group: g},
		appends:  appendFilter{group: g, thrift: thrift{group: g}},
		transfer: transfer{group: g},
	}
}

// begin starts the leadership of term t.
func (l *leaderState) begin(t kv.Term) {
	l.end()
	l.awake = true
	l.lease.begin(t)
}

// end revokes the lease and discards the work of the leadership.
func (l *leaderState) end() {
	l.lease.end()
	l.confirm.end()
	l.appends.end()
	l.transfer.end()
	l.awake = false
	l.uncommitted = uncommitted{}
	l.pendingSince = 0
}
