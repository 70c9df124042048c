package node

import (
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// requester is a node of a trio that leads a partition, on whose behalf the test sends requests.
type requester struct {
	*trio
	i       int
	node    *Node
	from    kv.PartitionID
	answers map[uint64][]remoteResult // by token
	last    uint64
}

type remoteResult struct {
	resp *kv.Response
	err  *kv.Error
}

func newRequester(t *testing.T, partitions int) (*requester, *kv.Topology) {
	w, top := hashed(t, partitions)
	p := top.Partitions[0].Descriptor.Partition
	i, _ := w.leads(p)
	a := &requester{trio: w, i: i, node: w.nodes[i], from: p, answers: map[uint64][]remoteResult{}}
	a.node.remote.outbound.deliver = func(r *replica, token uint64, resp *kv.Response, err *kv.Error) {
		if r.group.Partition() != a.from || (resp == nil) == (err == nil) {
			t.Errorf("partition %d got %+v and %v", r.group.Partition(), resp, err)
		}
		a.answers[token] = append(a.answers[token], remoteResult{resp, err})
	}
	return a, top
}

// ask queries the outcome of a commit that was never made.
func (a *requester) ask(to kv.PartitionID) uint64 {
	a.last++
	a.node.remote.outbound.send(a.node.loop.replicas[a.from], a.last, to, outcomeOf(a.last))
	return a.last
}

func outcomeOf(n uint64) *kv.Request {
	return &kv.Request{Outcome: &kv.OutcomeOf{ID: txid(n), Term: 1, AsOf: 1, Anchor: kv.MakeHashKey(1, 0, []byte("k"))}}
}

// sent intercepts and returns the single request that the node has just sent.
func (a *requester) sent() (to kv.NodeID, c *RemoteRequest) {
	a.t.Helper()
	a.mail = nil
	a.turn(a.i)
	for _, m := range a.mail {
		msg, err := DecodeMessage(m.m)
		if err != nil {
			a.t.Fatal(err)
		}
		if msg.RemoteRequest != nil {
			if c != nil {
				a.t.Fatalf("two requests at once: %+v and %+v", c, msg.RemoteRequest)
			}
			to, c = kv.NodeID(m.to+1), msg.RemoteRequest
		}
	}
	a.mail = nil
	if c == nil {
		a.t.Fatal("no request was sent")
	}
	return to, c
}

func (a *requester) done(from kv.NodeID, c *RemoteRequest, resp *kv.Response, err *kv.Error) {
	a.node.Receive(a.now, from, Message{RemoteResponse: &RemoteResponse{Number: c.Number, Loop: c.Loop, Observed: a.node.Observed(), Response: resp, Err: err}})
}

// only returns the single response for a token, and checks that the request has left no state
// behind.
func (a *requester) only(token uint64) remoteResult {
	a.t.Helper()
	if len(a.answers[token]) != 1 {
		a.t.Fatalf("request %d has the responses %+v", token, a.answers[token])
	}
	if n := len(a.node.remote.outbound.byNumber) + len(a.node.remote.outbound.failed); n != 0 {
		a.t.Errorf("%d requests are still kept", n)
	}
	return a.answers[token][0]
}

func (a *requester) idle() {
	a.t.Helper()
	for i, n := range a.nodes {
		for _, g := range n.Load() {
			if g.Now > g.Idle && (strings.HasPrefix(g.Name, "requests to other partitions") || g.Name == "requests from other partitions") {
				a.t.Errorf("node %d holds %d %s", i+1, g.Now, g.Name)
			}
		}
	}
}

// led makes one node lead a partition.
func (w *trio) led(p kv.PartitionID, by int) {
	w.t.Helper()
	for range 20 {
		i, _ := w.leads(p)
		if i == by {
			return
		}
		w.tell(i, &kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: p, To: kv.NodeID(by + 1)}})
		w.run(time.Second)
	}
	w.t.Fatalf("node %d does not lead partition %d", by+1, p)
}

// TestOutboundReachesTheLeader checks that a request reaches the leader on any node, and that
// duplicated messages produce one response.
func TestOutboundReachesTheLeader(t *testing.T) {
	a, top := newRequester(t, 2)
	to := top.Partitions[1].Descriptor.Partition
	for i := range a.nodes {
		a.led(to, i)
		token := a.ask(to)
		a.turn(a.i)
		for len(a.answers[token]) == 0 && len(a.mail) > 0 {
			a.mail = append(a.mail, a.mail...) // each twice
			a.deliver()
		}
		for a.deliver() {
		}
		if x := a.only(token); x.err == nil || x.err.Kind != kv.Unavailable || !strings.Contains(x.err.Message, "was split") { // the anchor is not there, and nowhere else
			t.Errorf("led by node %d: %+v, %v", i+1, x.resp, x.err)
		}
		q := outcomeOf(token)
		q.Outcome.Anchor = top.Partitions[1].Descriptor.Span.Start
		a.last++
		a.node.remote.outbound.send(a.node.loop.replicas[a.from], a.last, to, q)
		a.run(50 * time.Millisecond)
		if x := a.only(a.last); x.err != nil || x.resp.Outcome != kv.OutcomeAborted || x.resp.Observed == 0 {
			t.Errorf("led by node %d: %+v, %v", i+1, x.resp, x.err)
		}
		if q.Partition != 0 {
			t.Error("the partition's request was changed")
		}
		if here := a.node.remote.outbound.ledHere(to); here != (i == a.i) {
			t.Errorf("led by node %d: node %d believes that it is led here: %t", i+1, a.i+1, here)
		}
	}
	a.idle()
}

// TestOutboundFollowsRedirects checks that a request goes from the core via a replica to the
// leader, and that the next request goes there directly.
func TestOutboundFollowsRedirects(t *testing.T) {
	a, _ := newRequester(t, 1)
	const p = 900
	others := []kv.Replica{{ID: 1, Node: 7, Role: kv.RoleVoter}, {ID: 2, Node: 8, Role: kv.RoleVoter}, {ID: 3, Node: 9, Role: kv.RoleLearner}}
	d := &kv.Descriptor{Partition: p, Generation: 1, NextReplica: 4, Replicas: others}
	token := a.ask(p)
	to, c := a.sent()
	if core, _ := a.leads(kv.SystemPartition); to != kv.NodeID(core+1) || c.Find != p || c.Request != nil {
		t.Fatalf("the first request went to node %d: %+v", to, c)
	}
	first := c
	a.done(to, c, nil, &kv.Error{Kind: kv.WrongPartition, Partition: p, Descriptors: []*kv.Descriptor{d}})
	to, c = a.sent()
	if to != 7 && to != 8 || c.Request == nil || c.Request.Partition != p {
		t.Fatalf("the next request went to node %d: %+v", to, c)
	}
	a.done(to, first, nil, &kv.Error{Kind: kv.Invalid}) // a duplicate of a processed response
	leader := 15 - to
	a.done(9, c, &kv.Response{}, nil) // from the wrong node
	a.done(to, c, nil, &kv.Error{Kind: kv.NotLeader, Leader: leader})
	to, c = a.sent()
	if to != leader {
		t.Fatalf("node %d leads, the request went to node %d", leader, to)
	}
	a.done(to, c, &kv.Response{Outcome: kv.OutcomeCommitted, Timestamp: 5}, nil)
	a.done(to, c, &kv.Response{}, nil)
	if x := a.only(token); x.err != nil || x.resp.Timestamp != 5 {
		t.Errorf("got response %+v and error %v, want the leader's response", x.resp, x.err)
	}
	token = a.ask(p)
	if to, c = a.sent(); to != leader || c.Find != 0 {
		t.Errorf("the next request goes to node %d: %+v", to, c)
	}
	a.done(to, c, nil, &kv.Error{Kind: kv.WrongPartition, Partition: p}) // the node has neither the partition nor the core
	if to, c = a.sent(); c.Find != p {
		t.Errorf("the next request went to node %d: %+v", to, c)
	}
	a.done(to, c, nil, &kv.Error{Kind: kv.WrongPartition, Partition: p})
	to, c = a.sent() // a lookup by key tells a merge from a drop
	a.done(to, c, nil, &kv.Error{Kind: kv.WrongPartition, Partition: p})
	if x := a.only(token); x.err == nil || x.err.Kind != kv.WrongPartition {
		t.Errorf("a partition that the core does not know: %v", x.err)
	}
}

// TestOutboundGivesUpHopping checks that a request fails if nodes keep redirecting it to each
// other.
func TestOutboundGivesUpHopping(t *testing.T) {
	a, _ := newRequester(t, 1)
	a.node.remote.outbound.learn(900, 7)
	token := a.ask(900)
	for range hopsMax + 1 {
		to, c := a.sent()
		a.done(to, c, nil, &kv.Error{Kind: kv.NotLeader, Leader: 15 - to})
	}
	if x := a.only(token); x.err == nil || x.err.Kind != kv.Unavailable {
		t.Errorf("after too many redirects, got %v, want Unavailable", x.err)
	}
	token = a.ask(900)
	to, c := a.sent()
	a.done(to, c, nil, &kv.Error{Kind: kv.NotLeader})
	if x := a.only(token); x.err == nil || x.err.Kind != kv.Unavailable || a.node.remote.outbound.leaders[900] != 0 {
		t.Errorf("without a known leader, got %v, want Unavailable and no cached leader", x.err)
	}
}

// TestOutboundToAnUnknownPartition checks that a request fails if the core's leader does not know
// its partition.
func TestOutboundToAnUnknownPartition(t *testing.T) {
	a, _ := newRequester(t, 1)
	const token, dropped = 1, 99
	q := outcomeOf(token)
	q.Outcome.Anchor = kv.MakeKey(dropped, []byte("k"))
	a.node.remote.outbound.send(a.node.loop.replicas[a.from], token, 900, q)
	a.run(50 * time.Millisecond)
	if x := a.only(token); x.err == nil || x.err.Kind != kv.WrongPartition || len(x.err.Descriptors) != 0 {
		t.Errorf("got %v, want WrongPartition without descriptors", x.err)
	}
	a.idle()
}

// TestOutboundEndsWithItsConnection checks that a request fails as soon as its connection breaks,
// and that a late response is ignored.
func TestOutboundEndsWithItsConnection(t *testing.T) {
	a, _ := newRequester(t, 1)
	a.node.remote.outbound.learn(900, 7)
	a.node.remote.outbound.learn(901, 8)
	gone, stays := a.ask(900), a.ask(901)
	a.turn(a.i)
	var late *RemoteRequest
	for _, m := range a.mail {
		if msg, err := DecodeMessage(m.m); err == nil && msg.RemoteRequest != nil && m.to == 6 {
			late = msg.RemoteRequest
		}
	}
	a.mail = nil
	a.node.PeerLost(a.now, 7)
	if x := a.answers[gone]; len(x) != 1 || kv.KindOf(x[0].err) != kv.Unavailable || len(a.answers[stays]) != 0 {
		t.Errorf("the request to the lost node got %+v and the other one %+v, want Unavailable and nothing", x, a.answers[stays])
	}
	a.done(7, late, &kv.Response{}, nil)
	if len(a.answers[gone]) != 1 {
		t.Errorf("a late response is taken: %+v", a.answers[gone])
	}
	a.node.PeerLost(a.now, 7)
	a.node.PeerLost(a.now, 8)
	if x := a.answers[stays]; len(x) != 1 || kv.KindOf(x[0].err) != kv.Unavailable || len(a.answers[gone]) != 1 {
		t.Errorf("the second request got %+v and the first %+v, want Unavailable and one result", x, a.answers[gone])
	}
	a.idle()
}

// TestOutboundTimesOut checks that the partition gets a timeout error if no node responds.
func TestOutboundTimesOut(t *testing.T) {
	a, _ := newRequester(t, 1)
	a.node.remote.outbound.learn(900, 7)
	token := a.ask(900)
	a.runInside(2 * time.Second)
	if x := a.only(token); kv.KindOf(x.err) != kv.Timeout || a.node.remote.outbound.leaders[900] != 0 {
		t.Errorf("got %v, want a timeout and no cached leader", x.err)
	}
}

// TestOutboundAvoidsSilentNodes checks that transactions continue after a node has died, as soon as
// its partitions have new leaders.
func TestOutboundAvoidsSilentNodes(t *testing.T) {
	a, _ := newRequester(t, 1)
	out := a.node.remote.outbound
	a.node.Receive(a.now, 7, Message{Ack: &replication.HeartbeatAck{Incarnation: 1, Epoch: 1<<32 | 1, Sent: a.now, Loops: 1}})
	out.learn(900, 7)
	out.learn(901, 7)
	token := a.ask(900)
	a.runInside(replication.DefaultParams().SupportDuration)
	if x := a.only(token); kv.KindOf(x.err) != kv.Unavailable || !strings.Contains(x.err.Message, "stopped responding") {
		t.Errorf("a request to a node that has fallen silent: %v", x.err)
	}
	if to, find := out.pickTarget(901); to == 7 || !find {
		t.Errorf("node %d got a request for a partition that the silent node has led", to)
	}
	d := &kv.Descriptor{Partition: 901, Replicas: []kv.Replica{{ID: 1, Node: 7, Role: kv.RoleVoter}, {ID: 2, Node: 8, Role: kv.RoleVoter}}}
	for range 20 {
		if to := out.voterOf(d, 0); to != 8 {
			t.Fatalf("of a silent voter and another, the request went to node %d", to)
		}
	}

	token = a.ask(901)
	to, c := a.sent()
	d.Replicas = d.Replicas[:1]
	a.done(to, c, nil, &kv.Error{Kind: kv.WrongPartition, Partition: 901, Descriptors: []*kv.Descriptor{d}})
	to, c = a.sent()
	a.runInside(100 * time.Millisecond)
	a.done(7, c, &kv.Response{}, nil)
	if x := a.only(token); to != 7 || x.err != nil {
		t.Errorf("the only voter is silent, but responds: the request went to node %d, %v", to, x.err)
	}
}

// runInside is like run, but drops the messages to nodes outside the trio.
func (w *trio) runInside(d time.Duration) {
	for end := w.now + kv.Instant(d); w.now < end; {
		w.now += kv.Instant(10 * time.Millisecond)
		for i, n := range w.nodes {
			n.Tick(w.now, 1_700_000_000_000+int64(w.now)/1e6)
			w.turn(i)
		}
		w.mailInside()
	}
}

// mailInside delivers the messages to the nodes of the trio.
func (w *trio) mailInside() {
	for len(w.mail) > 0 {
		var inside []mail
		for _, m := range w.mail {
			if m.to < len(w.nodes) {
				inside = append(inside, m)
			}
		}
		w.mail = inside
		w.deliver()
	}
}

// TestOutboundEndsWithItsTerm checks that the response to a request from one term is not delivered
// in another (A5).
//
// Shows A5.
func TestOutboundEndsWithItsTerm(t *testing.T) {
	a, _ := newRequester(t, 1)
	a.node.remote.outbound.learn(900, 7)
	token := a.ask(900)
	to, c := a.sent()
	a.tell(a.i, &kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: a.from}})
	for range 50 {
		if !a.node.loop.replicas[a.from].leading {
			break
		}
		a.run(10 * time.Millisecond)
	}
	if len(a.node.remote.outbound.byNumber) != 0 {
		t.Error("the request outlives its term")
	}
	a.led(a.from, a.i)
	a.done(to, c, &kv.Response{}, nil)
	if len(a.answers[token]) != 0 {
		t.Errorf("a request from an earlier term got the response %+v", a.answers[token])
	}
	a.idle()
}

// TestOutboundIsBounded checks that requests above the limit fail at the next tick, and that the
// others continue.
func TestOutboundIsBounded(t *testing.T) {
	a, _ := newRequester(t, 1)
	a.node.remote.outbound.learn(900, 7)
	const most = 8 // half of the slots
	a.node.remote.outbound.slots.limit = 2 * most
	for range most {
		a.ask(900)
	}
	over := a.ask(900)
	if len(a.answers) != 0 {
		t.Fatal("a response was delivered while its request was being sent")
	}
	a.mail = nil
	a.node.Tick(a.now, 0)
	if len(a.answers) != 1 || kv.KindOf(a.answers[over][0].err) != kv.Unavailable {
		t.Errorf("%d responses, the last one has %+v", len(a.answers), a.answers[over])
	}
	a.node.PeerLost(a.now, 7)
	if len(a.answers) != most+1 {
		t.Errorf("%d responses to %d requests", len(a.answers), most+1)
	}
	a.idle()
}

// TestInbound checks that every inbound request gets a response and is then forgotten, whatever the
// state of its replica.
func TestInbound(t *testing.T) {
	w, top := hashed(t, 2)
	d := top.Partitions[0].Descriptor
	leader, term := w.leads(d.Partition)
	follower := (leader + 1) % 3
	answer := func(i int, c *RemoteRequest, wait time.Duration) *RemoteResponse {
		t.Helper()
		c.Number = 77
		var done *RemoteResponse
		w.mail = nil
		w.nodes[i].Receive(w.now, 9, Message{RemoteRequest: c})
		for end := w.now + kv.Instant(wait); done == nil; {
			w.turn(i)
			for _, m := range w.mail {
				msg, err := DecodeMessage(m.m)
				if err != nil {
					t.Fatal(err)
				}
				if msg.RemoteResponse != nil && m.to == 8 && msg.RemoteResponse.Number == 77 {
					done = msg.RemoteResponse
				}
			}
			w.mail = nil
			if w.now += kv.Instant(10 * time.Millisecond); w.now > end {
				break
			}
			w.nodes[i].Tick(w.now, 1_700_000_000_000+int64(w.now)/1e6)
		}
		if done == nil {
			t.Fatalf("no response to %+v", c)
		}
		if n := len(w.nodes[i].remote.inbound.open); n != 0 {
			t.Errorf("%d requests are still kept", n)
		}
		return done
	}
	at := func(r kv.Request) *RemoteRequest {
		r.Partition = d.Partition
		return &RemoteRequest{Request: &r}
	}
	outcome := kv.Request{Outcome: &kv.OutcomeOf{ID: txid(1), Term: term, AsOf: w.nodes[leader].Observed(), Anchor: d.Span.Start}}
	if x := answer(follower, at(outcome), time.Second); x.Err == nil || x.Err.Kind != kv.NotLeader || x.Err.Leader != kv.NodeID(leader+1) {
		t.Errorf("a follower says %+v, %v", x.Response, x.Err)
	}
	for _, r := range []kv.Request{{Read: &kv.Read{Keys: []kv.Key{d.Span.Start}}}, {Scan: &kv.Scan{Span: d.Span}}, {Commit: &kv.Commit{ID: txid(1)}}} {
		if x := answer(leader, at(r), time.Second); x.Err == nil || x.Err.Kind != kv.Invalid {
			t.Errorf("%+v got %+v, %v", r, x.Response, x.Err)
		}
	}
	unwritten := &kv.Commit{ID: txid(2), Term: term, AsOf: w.nodes[leader].Observed(), Start: w.nodes[leader].Observed(), Reads: []kv.ReadMark{{Key: d.Span.Start}}}
	if r := w.ask(leader, &kv.Request{Partition: d.Partition, Commit: unwritten}); r.Err != nil {
		t.Fatal(r.Err)
	}
	observed := w.nodes[leader].Observed()
	q := *outcome.Outcome
	q.ID = txid(2)
	x := answer(leader, at(kv.Request{Outcome: &q}), time.Second)
	if x.Err != nil || x.Response.Outcome != kv.OutcomeCommitted || x.Observed < observed {
		t.Errorf("an outcome that wrote nothing: %+v, %v", x.Response, x.Err)
	}
	if x := answer(leader, &RemoteRequest{Request: &kv.Request{Partition: 900, Outcome: &q}}, time.Second); x.Err == nil || x.Err.Kind != kv.WrongPartition {
		t.Errorf("a partition that is not here: %v", x.Err)
	}
	core, _ := w.leads(kv.SystemPartition)
	if x := answer(core, &RemoteRequest{Find: d.Partition}, time.Second); x.Err == nil || x.Err.Kind != kv.WrongPartition || len(x.Err.Descriptors) != 1 || x.Err.Descriptors[0].Partition != d.Partition {
		t.Errorf("found: %+v", x.Err)
	}
	other := (core + 1) % 3
	if x := answer(other, &RemoteRequest{Find: 900}, time.Second); x.Err == nil || x.Err.Kind != kv.NotLeader || x.Err.Leader != kv.NodeID(core+1) {
		t.Errorf("a node whose map may be incomplete responded with %v", x.Err)
	}
	w.alone(follower, 2*time.Second)
	if x := answer(follower, at(outcome), time.Second); x.Err == nil || x.Err.Kind != kv.Unavailable {
		t.Errorf("no node leads: %v", x.Err)
	}
}

// TestOutboundTimeoutFollowsTheSize checks that each part of a Prepare extends its timeout.
func TestOutboundTimeoutFollowsTheSize(t *testing.T) {
	a, _ := newRequester(t, 1)
	out, large := &a.node.remote.outbound, make([]byte, 8<<20)
	out.learn(900, 7)
	for name, q := range map[string]*kv.Prepare{
		"reads":      {Reads: make([]kv.ReadMark, 40_000)},
		"ranges":     {Spans: make([]kv.Span, 40_000)},
		"deletions":  {Writes: make([]kv.Write, 40_000)},
		"keys":       {Writes: []kv.Write{{Key: large}}},
		"values":     {Writes: []kv.Write{{Value: large}}},
		"conditions": {Writes: []kv.Write{{Expect: kv.Expect{Value: large}}}},
	} {
		out.send(a.node.loop.replicas[a.from], 1, 900, &kv.Request{Prepare: q})
		if x := out.byNumber[out.seq]; x.until-x.at < 3*outboundTimeout {
			t.Errorf("a Prepare with large %s times out after %v", name, time.Duration(x.until-x.at))
		}
	}
}
