package lifecycle

import (
	"slices"

	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// introduction is the identity and state that a node reports in a Hello call.
type introduction = peerpb.Introduction

// introduce returns this node's introduction for the caller to. If the caller is an empty node that
// is listed as a founder of this cluster, the state is STORE_UNSPECIFIED: the caller must wait for
// the list of founders instead of joining.
func (p *Process) introduce(to *introduction) *introduction {
	s := p.Machine.Store()
	in := &introduction{
		State: peerpb.StoreState_STORE_EMPTY, Address: p.Address, Nonce: s.Nonce, SupportNanos: int64(s.Support),
		Protocol: uint32(s.Oldest()), Locality: p.Locality,
		Speaks: uint32(s.Offered(kv.VersionNewest, p.VersionMax)),
	}
	if p.Founding != nil {
		in.Offer = p.Founding.Offer()
	}
	if !s.IsMember() {
		return in
	}
	in.State = peerpb.StoreState_STORE_INITIALISED
	in.ClusterId = s.Cluster
	in.NodeId = uint64(s.Node)
	in.RecoveredFrom = p.RecoveredFrom
	if to.GetState() == peerpb.StoreState_STORE_EMPTY && hasNonce(s.Founders, to.GetNonce()) {
		in.State = peerpb.StoreState_STORE_UNSPECIFIED
	}
	return in
}

// hello returns the introduction of the process that a call reaches.
func (p *Process) hello(t Task, call Call) (*introduction, error) {
	reply, err := t.Hello(call, &peerpb.HelloRequest{From: p.introduce(nil)})
	if err != nil {
		p.warnOfMismatch(call.Address, err)
		return nil, err
	}
	p.noteAddresses(reply.GetFrom(), reply.GetOthers())
	return reply.GetFrom(), nil
}

// MismatchError is the error of a Hello call that has failed only because the TLS settings of the two
// nodes do not match.
type MismatchError struct{ Cause error }

func (e *MismatchError) Error() string { return e.Cause.Error() }

// warnOfMismatch logs a MismatchError at a first start. Later on, the links log it.
func (p *Process) warnOfMismatch(address string, err error) {
	if _, mismatch := err.(*MismatchError); !mismatch || p.Machine.Store().IsMember() {
		return
	}
	if p.founder.warned.due(p.Machine.Now()) {
		p.RareLog.Warn("cannot query a node in --join", "address", address, "error", err.Error())
	}
}

// noteAddresses records, as candidates, the addresses that another member of this cluster reports
// for itself and for others. Only an established link confirms an address, because the responder
// may be a duplicate process whose links will be refused.
func (p *Process) noteAddresses(in *introduction, others []*peerpb.Whereabouts) {
	if !p.isOther(in) {
		return
	}
	p.Addresses.Suggest(kv.NodeID(in.GetNodeId()), in.GetAddress())
	for _, o := range others {
		p.Addresses.Suggest(kv.NodeID(o.GetNodeId()), o.GetAddress())
	}
}

// isOther reports whether an introduction comes from another node of this cluster.
func (p *Process) isOther(in *introduction) bool {
	s := p.Machine.Store()
	return s.IsMember() && in.GetClusterId() == s.Cluster && in.GetNodeId() != 0 && kv.NodeID(in.GetNodeId()) != s.Node
}

// unlistedPeers returns the last known addresses of the other nodes that are not in --join.
func (p *Process) unlistedPeers() (addresses []string) {
	for _, n := range otherMembers(p.Machine.Store()) {
		if !slices.Contains(p.Join, n.Address) {
			addresses = append(addresses, n.Address)
		}
	}
	return addresses
}

// ServeHello responds with this node's identity. If the caller is a founder that has not received
// the list of founders yet, for example because the founding node crashed, ServeHello sends it the
// list.
func (p *Process) ServeHello(t Task, req *peerpb.HelloRequest) (*peerpb.HelloReply, error) {
	from := req.GetFrom()
	reply := &peerpb.HelloReply{From: p.introduce(from)}
	if p.isOther(from) {
		p.noteAddresses(from, nil)
		reply.Others = p.Addresses.All()
	}
	if reply.From.GetState() == peerpb.StoreState_STORE_UNSPECIFIED {
		_ = p.sendFounders(t, p.Machine.Store(), from.GetAddress()) // the caller's next Hello repeats this
	}
	store := p.Machine.Store()
	switch {
	case isForeign(store, from) && from.GetClusterId() == store.Cluster:
		// One side has grown from a copy. The caller needs this node's history to find out, but would
		// mistake the memories of its peers for those of other nodes with the same IDs.
		p.Machine.Witness(func(s *witness.State) { reply.From.History = s.OwnTestimony() })
		reply.From.Running = p.running
		p.foreigners.noteCaller(store, from, p.Machine.Now())
	case isForeign(store, from):
		if isMemberAddress(store, from.GetAddress()) {
			p.foreigners.note(store, from.GetAddress(), from)
		}
	case store.IsMember() && from.GetClusterId() == store.Cluster:
		if from.GetNonce() == store.Nonce && p.contradiction() != "" {
			return nil, kv.Errorf(kv.Unavailable, "the node is exiting") // so the caller is no duplicate
		}
		p.testify(store, from, reply.From)
	}
	return reply, nil
}

// testify adds this node's histories to its response to a caller of the same cluster.
func (p *Process) testify(store *Store, from, reply *introduction) {
	caller, branched := kv.NodeID(from.GetNodeId()), false
	p.Machine.Witness(func(s *witness.State) {
		reply.History = s.Testimony()
		branched = s.Branched(caller)
	})
	alone := servesAlone(store)
	if (alone || p.running && caller == store.Node) && from.GetAddress() != p.Address {
		p.doubt(from.GetAddress())
	}
	if !p.running {
		return
	}
	reply.AcceptedIncarnation = p.Node.Accepted(caller)
	if branched {
		reply.CallerIncarnation = reply.AcceptedIncarnation
	}
	// An unknown caller suggests that this directory is an old copy. A witness of release 0.4.0 would
	// stop for good if it took that copy for a running node.
	reply.Running = !alone || p.isRegistered(caller)
}
