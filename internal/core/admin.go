package core

import (
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// adminRequests validates admin requests, proposes their commands, and tracks each request until it
// has a reply.
type adminRequests struct {
	env        *leaderEnv
	state      *state
	oracle     *oracle
	partitions *partitionTable
	nodes      *nodeTable
	policies   *policies
	operators  *operators
	closings   *closings

	waiting    map[RequestID]*pendingRequest
	proposals  map[uint64]*pendingRequest // by proposal number, until the command is applied
	lastNumber uint64                     // number of the last proposal
	// awaitingLeader maps each new partition to the CreateKeyspace request that waits for it to
	// have a leader.
	awaitingLeader map[kv.PartitionID]*pendingRequest
	// formerSeen holds a timestamp after the drop of each former keyspace, by its sequence number.
	formerSeen map[uint64]kv.Timestamp
}

// pendingRequest is an admin request that has no reply yet.
type pendingRequest struct {
	id     RequestID
	label  string // describes the request in error messages
	number uint64 // proposal number until the command is applied, otherwise 0

	keyspace string                      // CreateKeyspace: name of the keyspace
	leaders  map[kv.PartitionID]struct{} // CreateKeyspace: partitions without a leader yet
	dropped  string                      // DropKeyspace: name of the keyspace
	operator *operator                   // ChangeReplicas, Split: the running operator
	splitAt  kv.Key                      // Split: the split key
	delay    string                      // Split: timeout message that describes the progress
	policy   bool                        // set for a Policy request
	holds    bool                        // set for a Hold request
	// respond, if set, builds the response from the result of the applied command.
	respond func(result) *kv.AdminResponse
}

// Admin handles an admin request. It replies through Sink.Reply exactly once, either immediately or
// later. A machine that is not the leader replies NotLeader to every request except a Topology
// or Policy query with Local set.
func (m *Machine) Admin(id RequestID, req *kv.AdminRequest) {
	if t := req.Topology; t != nil && (t.Local || m.lead != nil) {
		m.replyTopology(id, t)
		return
	}
	if p := req.Policy; p != nil && p.Local {
		m.sink.Reply(id, &kv.AdminResponse{Policy: &kv.PolicyAnswer{Policy: m.state.policy()}}, nil)
		return
	}
	if m.lead == nil {
		m.sink.Reply(id, nil, kv.Errorf(kv.NotLeader, "this node is not the core's leader"))
		return
	}
	if err := m.lead.admin.admit(id); err != nil {
		m.sink.Reply(id, nil, err)
		return
	}
	switch {
	case m.state.cluster == nil:
		m.sink.Reply(id, nil, notInitialized())
	case req.CreateKeyspace != nil:
		m.lead.admin.createKeyspace(id, req.CreateKeyspace)
	case req.DropKeyspace != nil:
		m.lead.admin.dropKeyspace(id, req.DropKeyspace)
	case req.Transactions != nil && req.Transactions.Lost:
		m.sink.Reply(id, &kv.AdminResponse{Transactions: m.lostWrites(req.Transactions.LostAfter)}, nil)
	case req.SetKeyspace != nil:
		m.lead.admin.setKeyspace(id, req.SetKeyspace)
	case req.Hold != nil:
		m.lead.holds.request(id, req.Hold)
	case req.Join != nil:
		m.lead.admin.join(id, req.Join)
	case req.Status != nil && req.Status.Operators:
		m.sink.Reply(id, &kv.AdminResponse{Operators: m.lead.operators.list()}, nil)
	case req.Status != nil && req.Status.Members != nil:
		m.sink.Reply(id, &kv.AdminResponse{Members: m.lead.roster.query()}, nil)
	case req.Status != nil && req.Status.Backup != nil:
		m.lead.admin.reportBackup(id, req.Status.Backup)
	case req.Status != nil:
		m.sink.Reply(id, &kv.AdminResponse{Status: m.status()}, nil)
	case req.ChangeReplicas != nil:
		m.lead.admin.changeReplicas(id, req.ChangeReplicas)
	case req.Split != nil && len(req.Split.MergeAt) > 0:
		m.lead.merges.request(id, req.Split)
	case req.Split != nil:
		m.lead.splits.request(id, req.Split)
	case req.SetDuty != nil && req.SetDuty.Member != nil:
		m.lead.roster.change(id, req.SetDuty.Member)
	case req.SetDuty != nil:
		m.lead.admin.setDuty(id, req.SetDuty)
	case req.Policy != nil:
		m.lead.admin.policy(id, req.Policy)
	case req.Events != nil:
		m.sink.Reply(id, &kv.AdminResponse{Events: m.Events(req.Events)}, nil)
	default:
		m.sink.Reply(id, nil, kv.Errorf(kv.Invalid,
			"the core does not handle this request; send it to the node or to the partition's leader"))
	}
}

func (ar *adminRequests) admit(id RequestID) *kv.Error {
	if len(ar.waiting) >= AdminWaitingMax {
		return kv.Errorf(kv.Unavailable, "the limit of %d pending admin requests is reached", AdminWaitingMax).
			WithRemedy("; try again")
	}
	if ar.waiting[id] != nil {
		return kv.Errorf(kv.Internal, "admin request %d is already pending", id)
	}
	return nil
}

// Waiting returns the number of admin requests without a reply, and the number of timestamp
// requests that wait for the oracle's bound to be extended.
func (m *Machine) Waiting() (requests, draws int) {
	if m.lead == nil {
		return 0, 0
	}
	return len(m.lead.admin.waiting), len(m.lead.oracle.waiting)
}

// Cancel abandons a pending admin request, and replies with a Timeout error that describes its
// progress. Work that the request has started continues.
func (m *Machine) Cancel(id RequestID) {
	if m.lead != nil {
		m.lead.admin.cancel(id)
	}
}

func (ar *adminRequests) cancel(id RequestID) {
	if ar.waiting[id] == nil {
		return
	}
	w := ar.waiting[id]
	why := "it is proposed, but not committed yet"
	switch {
	case w.operator != nil:
		why = "the change has started, but is not complete yet"
	case w.splitAt != nil:
		ar.reply(w, nil, kv.Errorf(kv.Timeout, "%s: %s", w.label, w.delay))
		return
	case w.holds:
		why = "the core's leader has not yet confirmed that it can write to its log"
	case w.number == 0 && w.dropped != "":
		why = "it is committed, but not all of its partitions have stopped serving yet"
	case w.number == 0 && w.keyspace != "" && w.leaders == nil:
		ar.reply(w, nil, kv.Errorf(kv.Timeout,
			"%s: the dropped keyspace of that name has not stopped serving yet", w.label).
			WithRemedy("; try again"))
		return
	case w.number == 0:
		why = fmt.Sprintf("it is committed, but %d of its partitions have no leader yet", len(w.leaders))
	}
	ar.reply(w, nil, kv.Errorf(kv.Timeout, "%s: %s; the operation continues in the background", w.label, why))
}

// reply sends the response to a pending request, and removes all references to the request.
func (ar *adminRequests) reply(w *pendingRequest, resp *kv.AdminResponse, err *kv.Error) {
	delete(ar.waiting, w.id)
	if w.number != 0 {
		delete(ar.proposals, w.number)
	}
	if w.operator != nil {
		w.operator.waiter = nil
	}
	for p := range w.leaders {
		delete(ar.awaitingLeader, p)
	}
	ar.env.sink.Reply(w.id, resp, err)
}

func (ar *adminRequests) await(w *pendingRequest) *pendingRequest {
	ar.waiting[w.id] = w
	return w
}

// isWaiting reports whether a request still has no reply.
func (ar *adminRequests) isWaiting(w *pendingRequest) bool { return ar.waiting[w.id] == w }

func (ar *adminRequests) createKeyspace(id RequestID, r *kv.CreateKeyspace) {
	w := ar.await(&pendingRequest{id: id, label: fmt.Sprintf("create keyspace %q", r.Name), keyspace: r.Name})
	ar.closings.await(w, r.Name, func() {
		var c command
		planned, err := ar.planKeyspace(r)
		if err == nil {
			c, err = ar.planCreation(planned, r.Replicas)
		}
		if err != nil {
			ar.reply(w, nil, err)
			return
		}
		ar.proposeFor(w, c)
	})
}

// planKeyspace validates a request and returns a command that assigns the new partitions to nodes.
func (ar *adminRequests) planKeyspace(r *kv.CreateKeyspace) (*createKeyspace, *kv.Error) {
	count := r.Partitions
	switch r.Scheme {
	case kv.SchemeRange:
		count = len(r.SplitAt) + 1
	case kv.SchemeRevisioned:
		count = max(count, 1)
	}
	if count < 1 || count > kv.HashPartitionsMax {
		return nil, kv.LimitError("the number of partitions of a keyspace", kv.HashPartitionsMax, int64(count),
			fmt.Sprintf("choose 1 to %d", kv.HashPartitionsMax))
	}
	if err := checkName(r.Name, r.Scheme); err != nil {
		return nil, err
	}
	if err := ar.state.checkCreatable(r.Name, count); err != nil {
		return nil, err
	}
	if err := ar.checkReplicas(kv.Keyspace{Name: r.Name, Scheme: r.Scheme}, r.Replicas); err != nil {
		return nil, err
	}
	nodes, live := ar.nodes.candidates()
	newcomer := ar.state.newcomer() // rule Z22
	nodes = slices.DeleteFunc(nodes, func(c placement.Candidate) bool { return c.Node == newcomer })
	voters := min(ar.state.voterTargets().ofNew(r), len(nodes))
	if live < voters/2+1 {
		return nil, kv.Errorf(kv.Unavailable,
			"only %d of %d nodes are live, so the partitions of keyspace %q would have no quorum; start more nodes",
			live, len(nodes), r.Name)
	}
	c := &createKeyspace{
		Name:      r.Name,
		Scheme:    r.Scheme,
		SplitAt:   r.SplitAt,
		Placement: placement.Place(nodes, count, voters),
		Retention: r.Retention,
	}
	if err := c.check(); err != nil {
		return nil, err
	}
	return c, nil
}

// commandApplied resumes the request, if any, that waits for the proposal with the given number.
func (ar *adminRequests) commandApplied(number uint64, res result) {
	w := ar.proposals[number]
	if w == nil || number == 0 {
		return
	}
	delete(ar.proposals, number)
	w.number = 0
	switch {
	case res.err != nil:
		ar.reply(w, nil, res.err)
	case w.respond != nil:
		ar.reply(w, w.respond(res), nil)
	case w.keyspace != "":
		w.leaders = map[kv.PartitionID]struct{}{}
		for _, p := range res.touched {
			w.leaders[p] = struct{}{}
			ar.awaitingLeader[p] = w
		}
	case w.dropped != "":
		ar.closings.await(w, w.dropped, func() { ar.reply(w, &kv.AdminResponse{}, nil) })
	case w.policy:
		a := ar.policies.response(0)
		a.Topology = &kv.Topology{Nodes: ar.state.nodeList()} // the nodes to notify of the new policy
		ar.reply(w, a, nil)
	case res.node != 0:
		ar.reply(w, &kv.AdminResponse{Join: &kv.JoinAnswer{
			ClusterID: ar.state.cluster.ID,
			Node:      res.node,
			Nodes:     ar.state.nodeList(),
		}}, nil)
	default:
		ar.reply(w, &kv.AdminResponse{}, nil)
	}
}

// leaderReported records that a partition has a leader. It completes a pending CreateKeyspace
// request once all of its partitions have one.
func (ar *adminRequests) leaderReported(p kv.PartitionID) {
	w := ar.awaitingLeader[p]
	if w == nil {
		return
	}
	delete(ar.awaitingLeader, p)
	delete(w.leaders, p)
	if len(w.leaders) == 0 {
		ar.reply(w, &kv.AdminResponse{Topology: ar.state.topology(w.keyspace, ar.partitions)}, nil)
	}
}

// changeReplicas starts the replica change that an administrator has requested.
func (ar *adminRequests) changeReplicas(id RequestID, r *kv.ChangeReplicas) {
	if err := ar.checkChange(r); err != nil {
		ar.env.sink.Reply(id, nil, err)
		return
	}
	w := ar.await(&pendingRequest{id: id, label: fmt.Sprintf("change the replicas of partition %d", r.Partition)})
	w.operator = &operator{
		partition: r.Partition,
		add:       r.Add,
		remove:    r.Remove,
		cause:     placement.ForBalance,
		reason:    reasonAdministrator,
		waiter:    w,
	}
	ar.operators.start(w.operator)
}

func (ar *adminRequests) checkChange(r *kv.ChangeReplicas) *kv.Error {
	d, ok := ar.state.partition(r.Partition)
	if !ok || ar.state.phase(d) == phaseDropping {
		return kv.Errorf(kv.NotFound, "partition %d does not exist", r.Partition)
	}
	if r.Add == r.Remove {
		return kv.Errorf(kv.Invalid, "specify a node to add, a node to remove, or both; they must be different nodes")
	}
	if op := ar.partitions.edit(r.Partition).operator; op != nil {
		return kv.Errorf(kv.Unavailable, "partition %d is already being changed (%v)", r.Partition, op).
			WithRemedy("; try again")
	}
	if r.Add != 0 && ar.nodes.liveness(r.Add) != kv.NodeLive {
		return kv.Errorf(kv.Unavailable, "node %d cannot take a replica: it is not registered or not live", r.Add)
	}
	if duty := ar.state.duties[r.Add]; duty != kv.DutyActive {
		return kv.Errorf(kv.Invalid,
			"node %d is %v and accepts no replicas; make it active first, or choose another node", r.Add, duty)
	}
	if _, has := d.ReplicaOn(r.Remove); r.Remove != 0 && !has {
		return kv.Errorf(kv.NotFound, "partition %d has no replica on node %d", r.Partition, r.Remove)
	}
	if r.Add == 0 && len(d.Replicas) == 1 {
		return kv.Errorf(kv.Invalid, "partition %d has its only replica on node %d; add another replica first",
			r.Partition, r.Remove)
	}
	return nil
}

// partitionDropped fails a pending CreateKeyspace request whose keyspace has been dropped in the
// meantime.
func (ar *adminRequests) partitionDropped(p kv.PartitionID) {
	if w := ar.awaitingLeader[p]; w != nil {
		ar.reply(w, nil, kv.Errorf(kv.NotFound, "%s: the keyspace was dropped before its partitions had leaders",
			w.label))
	}
}

// proposeFor proposes a command whose result the request w waits for.
func (ar *adminRequests) proposeFor(w *pendingRequest, c command) {
	ar.lastNumber++
	w.number = ar.lastNumber
	ar.proposals[w.number] = w
	ar.env.sink.Propose(encodeCommand(proposed{number: w.number, command: c}))
}
