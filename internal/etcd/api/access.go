package api

import (
	"context"
	"fmt"
	"path"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// userMethods lists the methods that any known user may call. All other methods are for admins, or
// for etcd's root.
// guardedStore authorizes the store requests that these methods make. Watches and lease renewals
// share store requests among callers, so they do their own checks.
var userMethods = map[string]bool{
	pb.KV_Range_FullMethodName:       true,
	pb.KV_RangeStream_FullMethodName: true,
	pb.KV_Put_FullMethodName:         true,
	pb.KV_DeleteRange_FullMethodName: true,
	pb.KV_Txn_FullMethodName:         true,
	pb.KV_Compact_FullMethodName:     true,

	pb.Watch_Watch_FullMethodName: true,

	pb.Lease_LeaseGrant_FullMethodName:      true,
	pb.Lease_LeaseRevoke_FullMethodName:     true,
	pb.Lease_LeaseKeepAlive_FullMethodName:  true,
	pb.Lease_LeaseTimeToLive_FullMethodName: true,
	pb.Lease_LeaseLeases_FullMethodName:     true,

	pb.Maintenance_Status_FullMethodName: true,
	pb.Maintenance_Alarm_FullMethodName:  true,
	pb.Maintenance_Hash_FullMethodName:   true,
	pb.Maintenance_HashKV_FullMethodName: true,
	pb.Cluster_MemberList_FullMethodName: true,
	pb.Auth_AuthStatus_FullMethodName:    true,
	pb.Auth_Authenticate_FullMethodName:  true,
	pb.Auth_UserGet_FullMethodName:       true,
	pb.Auth_RoleGet_FullMethodName:       true,

	"/v3lockpb.Lock/Lock":   true,
	"/v3lockpb.Lock/Unlock": true,

	"/v3electionpb.Election/Campaign": true,
	"/v3electionpb.Election/Proclaim": true,
	"/v3electionpb.Election/Resign":   true,
	"/v3electionpb.Election/Leader":   true,
	"/v3electionpb.Election/Observe":  true,
}

// publicMethods need no etcd user, as in etcd. A Watch stream then refuses each watcher.
var publicMethods = map[string]bool{
	pb.Auth_Authenticate_FullMethodName: true,
	pb.Auth_AuthStatus_FullMethodName:   true,
	pb.Watch_Watch_FullMethodName:       true,
}

// forRoot reports whether etcd's root may always call a method for admins, because the method
// concerns only the keyspace. The others need Options.RootManages.
func forRoot(method string) bool {
	return method == pb.Maintenance_Snapshot_FullMethodName || path.Dir(method) == "/"+pb.Auth_ServiceDesc.ServiceName
}

type userCallKey struct{}

// userCallOf returns the userCall of ctx. It returns nil for the node's own requests, and for
// callers that are exempt from authorization.
func userCallOf(ctx context.Context) *userCall {
	c, _ := ctx.Value(userCallKey{}).(*userCall)
	return c
}

// asNode returns a context that is exempt from authorization, for cleaning up after a call.
func asNode(ctx context.Context) context.Context { return context.WithValue(ctx, userCallKey{}, nil) }

func (c *userCall) checkMethod(r *access.Rights) *kv.Error {
	switch {
	case c.forUsers && r.Known() == nil, r.Etcd() && publicMethods[c.method]:
		return nil
	case c.forUsers:
		return r.Known()
	}
	what := fmt.Sprintf("the call %.64q", path.Base(c.method))
	// Until authentication is enabled, a plain connection keeps the access that it has on kvd's port.
	if !r.Etcd() || !r.All() || forRoot(c.method) || c.options.RootManages ||
		r == access.EtcdOpen && c.plain && c.own.Unchecked() {
		return r.Admin(what)
	}
	text := fmt.Sprintf("etcd user %q may not act as an admin: %s affects other keyspaces; use kvcli", r.User(), what)
	return (&kv.Error{Kind: kv.Denied, What: text}).WithMessage("%s", text)
}

var errTooManyConnections = grpcstatus.Error(codes.Unavailable, "etcdserver: "+mux.TooMany)

// admit authorizes a call based on its headers, before its body is read. It must not block.
func (s *Server) admit(ctx context.Context, info *tap.Info) (context.Context, error) {
	c := s.authority.newUserCall(ctx, info.FullMethodName, info.Header)
	if c == nil {
		return ctx, nil
	}
	rights := c.Rights()
	if early(rights) && (c.open || c.name != "") {
		return context.WithValue(ctx, userCallKey{}, c), nil // checked later, in awaitPolicy
	}
	// A caller that may authenticate needs a connection without the limits of an anonymous one.
	if from, ok := peer.FromContext(ctx); ok && (rights.Etcd() || rights.Known() == nil) {
		admitted := mux.Admit(from.Addr, false)
		if !admitted {
			return ctx, errTooManyConnections
		}
	}
	if err := c.checkMethod(rights); err != nil {
		if err.What != kv.EtcdAuthRule { // see report
			_ = s.options.Meter.EtcdCaller(ctx, rights, s.options.Keyspace).Denied(err)
		}
		return ctx, s.refusal(err)
	}
	return context.WithValue(ctx, userCallKey{}, c), nil
}

// early reports whether the node has just started and has not yet received the access policy.
func early(r *access.Rights) bool { return r == access.EtcdUnknown }

// awaitPolicy delays a call until the node has the access policy, and then authorizes the call.
// Rejecting it instead would fail writes, which etcd's client does not retry.
func (s *Server) awaitPolicy(ctx context.Context) error {
	c := userCallOf(ctx)
	if c == nil {
		return nil
	}
	if c.method == pb.Watch_Watch_FullMethodName && c.provisional() {
		c.storedUpTo = s.revisionInOutage(ctx, c)
	}
	// Watches and renewals reach the leader without passing through guardedStore.
	unready := func() bool { return early(c.Rights()) || c.provisional() && endless[c.method] && c.storedUpTo == 0 }
	if unready() {
		waiting, release := until(ctx, s.leader.lost.signal())
		defer release()
		if err := c.await(waiting, unready); err != nil {
			return status(err)
		}
	}
	c.verifyToken()
	return s.refusal(c.checkMethod(c.Rights()))
}

// revisionInOutage waits until the keyspace's leader is absent, and returns the revision of this
// node's replica. It returns 0 if the current policy arrives first, or if there is no replica.
func (s *Server) revisionInOutage(ctx context.Context, c *userCall) kv.Revision {
	absent := s.leader.absent.signal()
	waiting, release := until(ctx, absent)
	defer release()
	if err := c.await(waiting, c.provisional); err == nil || absent.Err() == nil {
		return 0
	}
	a, err := s.askReplica(asNode(ctx), &kv.RevisionedRequest{State: &kv.StateQuery{}})
	if err != nil {
		return 0
	}
	return a.Revisioned.Revision
}

// await blocks until a policy arrives with which unready returns false.
func (c *userCall) await(ctx context.Context, unready func() bool) *kv.Error {
	timeout := time.After(kv.RequestTimeoutDefault)
	for changed := c.Changed(); unready(); changed = c.Changed() {
		select {
		case <-changed:
		case <-timeout:
			return access.EtcdUnknown.Known()
		case <-ctx.Done():
			return access.EtcdUnknown.Known()
		}
	}
	return nil
}

// refusal counts an authorization failure and converts it to a gRPC status. It returns nil if err
// is nil.
func (s *Server) refusal(err *kv.Error) error {
	if err == nil {
		return nil
	}
	return status(report(s.options.Guard, err))
}

// report logs and counts a denial, and returns it. It skips a missing or expired etcd token, after
// which clients routinely authenticate.
func report(g *access.Guard, err *kv.Error) *kv.Error {
	if err.What == kv.EtcdAuthRule {
		return err
	}
	return g.Refused(err)
}

// authorizeAlarm checks that an etcd user other than root only lists the alarms.
func (s *Server) authorizeAlarm(ctx context.Context, r *pb.AlarmRequest) error {
	if c := userCallOf(ctx); c != nil && r.Action != pb.AlarmRequest_GET {
		if rights := c.Rights(); rights.Etcd() {
			return s.refusal(usage.FromContext(ctx).Denied(rights.Admin("changing an alarm")))
		}
	}
	return nil
}

// guardedStore wraps a Store, and authorizes each request made for a user as well as its response.
type guardedStore struct {
	Store
	guard    *access.Guard
	keyspace kv.KeyspaceID
	local    bool // Store is the node's own replica
}

// Ask forwards a request to the wrapped Store. For a user's call, it authorizes both the request
// and the response.
func (s guardedStore) Ask(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	c := userCallOf(ctx)
	if c == nil {
		return s.metered(ctx, q)
	}
	if !s.local && c.provisional() { // a stored policy is only good enough for stored data
		if err := c.await(ctx, c.provisional); err != nil {
			return nil, err
		}
	}
	rights := c.Rights()
	rights.NameLease(q, s.keyspace)
	p := access.Permit{Rights: rights, Request: &kv.Request{Revisioned: q}, Revisioned: s.keyspace}
	err := rights.Request(p.Request, s.keyspace)
	if err == nil {
		err = c.checkMethod(rights) // grants may have changed since the headers arrived
	}
	if err != nil {
		usage.FromContext(ctx).Done(s.keyspace, p.Request, nil, err)
		return nil, report(s.guard, err)
	}
	a, err := s.metered(ctx, q)
	if err != nil && err.Kind == kv.Denied && q.Scope != nil {
		return nil, report(s.guard, err)
	}
	return c.Rights().Review(p, a, err)
}

// authorizeRenewal authorizes one renewal on a keep-alive stream. Only the leader can decide
// whether a user may renew a lease that the user does not own. That takes a separate request,
// because batched renewals do not carry their users.
func (s *Server) authorizeRenewal(ctx context.Context, l kv.LeaseID) error {
	if c := userCallOf(ctx); c == nil || c.Rights().Lease(kv.VerbWrite, s.options.Keyspace, l) == nil {
		return nil
	}
	_, err := s.ask(ctx, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: []kv.LeaseID{l}}})
	return err
}

// authorizeWatch checks that the user may read the keys of a new watcher, and meters it.
func (s *watchStream) authorizeWatch(k kv.Keys) error {
	var err *kv.Error
	if s.user != nil {
		err = s.user.Rights().Keys(kv.VerbRead, k)
	}
	s.client.Done(s.server.options.Keyspace,
		&kv.Request{Revisioned: &kv.RevisionedRequest{Changes: &kv.Changes{Keys: k}}}, nil, err)
	return s.server.refusal(err)
}

// errPolicyOutdated makes etcd's client resume its watches. After "no leader" it would give up.
var errPolicyOutdated = grpcstatus.Error(codes.Unavailable,
	"etcdserver: this node has not received the current users since it started: watch again")

// authorizeEvents checks events immediately before they are sent, so that access control does not
// depend on how promptly closeOnRevocation runs. A stored policy is only good enough for the events
// that were stored when the stream began, so newer ones wait for the current policy (rule U8).
func (s *watchStream) authorizeEvents(events []*event) error {
	if s.user == nil || len(events) == 0 {
		return nil
	}
	if s.user.provisional() && events[len(events)-1].revision > s.user.storedUpTo {
		if err := s.user.await(s.ctx, s.user.provisional); err != nil {
			return errPolicyOutdated
		}
	}
	rights := s.user.Rights()
	for _, e := range events {
		if rights.Key(kv.VerbRead, e.key) != nil { // do not return this error, which would reveal the key
			return s.revoked(rights.Revoked(s.server.options.Keyspace))
		}
	}
	return nil
}

// closeOnRevocation terminates the stream as soon as its user loses read access to the keys of any
// of its watchers. It returns when the stream ends.
func (s *watchStream) closeOnRevocation() {
	for {
		changed := s.user.Changed()
		if err := s.checkWatchers(s.user.Rights()); err != nil {
			s.end(s.revoked(err))
			return
		}
		select {
		case <-changed:
		case <-s.ctx.Done():
			return
		}
	}
}

func (s *watchStream) checkWatchers(r *access.Rights) *kv.Error {
	if r.All() {
		return nil
	}
	s.server.hub.mu.Lock()
	defer s.server.hub.mu.Unlock()
	for _, w := range s.watchers {
		if err := r.Keys(kv.VerbRead, w.keys); err != nil {
			return err
		}
	}
	if r.Etcd() {
		return nil
	}
	return r.Some(kv.VerbRead, s.server.options.Keyspace)
}

// revoked returns the error that ends a stream whose user has lost access. If only the session has
// ended, its code is Unavailable, after which etcd's client authenticates and resumes its watches.
func (s *watchStream) revoked(err *kv.Error) error {
	if err.What == kv.EtcdAuthRule {
		return sessionEnded{grpcstatus.Error(codes.Unavailable, err.Message)}
	}
	return s.server.refusal(s.client.Denied(err))
}

// sessionEnded marks the error of a stream whose client will authenticate again.
type sessionEnded struct{ error }

// policySpread is how long such a stream withholds its error, so that the other nodes learn of the
// change first. A node that still has the old password issues invalid tokens and refuses valid ones,
// and etcd's client then gives up the watch.
const policySpread = 500 * time.Millisecond
