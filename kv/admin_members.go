package kv

// Limits of a MemberChange.
const (
	MemberTextBytesMax = 1024 // a name or a URL
	MemberURLsMax      = 16
)

// MembersQuery requests the nodes of the cluster as etcd's member API shows them.
type MembersQuery struct{}

// MemberAction selects what a MemberChange does. The numbers are stored and must not change.
type MemberAction uint8

// The actions of a MemberChange (docs/design/members.md).
const (
	// MemberAdd reserves a node ID for the node that will join from one of PeerURLs.
	MemberAdd MemberAction = 1
	// MemberDescribe sets a member's PeerURLs, and its Name unless that is empty.
	MemberDescribe MemberAction = 2
	// MemberPromote gives a learner votes. The member stops being a learner when a repeated
	// request finds that all partitions have their voters.
	MemberPromote MemberAction = 3
	// MemberRemove decommissions a node, and lowers the numbers of voters if too few
	// nodes remain.
	MemberRemove MemberAction = 4
)

// MemberChange adds, describes, promotes or removes a member. The response is sent without waiting
// for replicas to move, so the caller repeats the request while its outcome is MemberPending.
type MemberChange struct {
	Action   MemberAction
	Node     NodeID // not used by MemberAdd
	Name     string
	PeerURLs []string // each of the form scheme://host:port
	// LearnersMax is 0 if MemberAdd adds a voting member. Otherwise it adds a learner, unless the
	// cluster already has that many.
	LearnersMax int
}

// MemberOutcome is the result of a MemberChange. The numbers are sent over the network and must not
// change.
type MemberOutcome uint8

// The outcomes of a MemberChange. Those after MemberPending mean that nothing was changed.
const (
	MemberDone            MemberOutcome = 0
	MemberPending         MemberOutcome = 1
	MemberNotFound        MemberOutcome = 2
	MemberURLTaken        MemberOutcome = 3
	MemberTooManyLearners MemberOutcome = 4
	MemberNotLearner      MemberOutcome = 5
	MemberNotStarted      MemberOutcome = 6 // the learner has not joined yet
	MemberLastVoter       MemberOutcome = 7
	MemberUnhealthy       MemberOutcome = 8 // the removal could leave a partition without a quorum
)

// MembersAnswer is the response to a MembersQuery or a MemberChange.
type MembersAnswer struct {
	Members []Member // all nodes of the cluster, sorted by ID
	Outcome MemberOutcome
	Added   NodeID // the ID that MemberAdd reserved
}

// Member describes a node in a MembersAnswer.
type Member struct {
	ID       NodeID
	Address  string
	Name     string   // empty until the node has described itself
	PeerURLs []string // empty unless the node was added or described by a MemberChange
	Learner  bool
	Joined   bool // false for an added member whose node has not started yet
	Live     bool // always false unless the response comes from the core's leader
	// Awaited is the number of partitions for whose replicas or votes the member must wait if it is
	// new. Only the core's leader sets it, in the response to a MembersQuery.
	Awaited int
}
