package etcdapi

import (
	"context"
	"fmt"
	"path"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	"github.com/kvd-db/kvd/access"
	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/host/mux"
	"github.com/kvd-db/kvd/kv"
)

// userMethods lists the methods that any known user may call. All other methods are for admins.
// guardedStore authorizes the store requests that these methods make. Watches and lease renewals
// share store requests among callers, so they do their own checks.
var userMethods = map[string]bool{
	pb.KV_Range_FullMethodName: true, pb.KV_RangeStream_FullMethodName: true, pb.KV_Put_FullMethodName: true,
	pb.KV_DeleteRange_FullMethodName: true, pb.KV_Txn_FullMethodName: true, pb.KV_Compact_FullMethodName: true,

	pb.Watch_Watch_FullMethodName: true,

	pb.Lease_LeaseGrant_FullMethodName: true, pb.Lease_LeaseRevoke_FullMethodName: true, pb.Lease_LeaseKeepAlive_FullMethodName: true,
	pb.Lease_LeaseTimeToLive_FullMethodName: true, pb.Lease_LeaseLeases_FullMethodName: true,

	pb.Maintenance_Status_FullMethodName: true, pb.Maintenance_Alarm_FullMethodName: true, pb.Maintenance_Hash_FullMethodName: true,
	pb.Maintenance_HashKV_FullMethodName: true, pb.Cluster_MemberList_FullMethodName: true,
	pb.Auth_AuthStatus_FullMethodName: true, pb.Auth_Authenticate_FullMethodName: true,

	"/v3lockpb.Lock/Lock": true, "/v3lockpb.Lock/Unlock": true,

	"/v3electionpb.Election/Campaign": true, "/v3electionpb.Election/Proclaim": true, "/v3electionpb.Election/Resign": true,
	"/v3electionpb.Election/Leader": true, "/v3electionpb.Election/Observe": true,
}

// userCall describes a call that is subject to authorization. It is stored in the call's context
// under userCallKey.
type userCall struct {
	access.Caller
	method string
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
	if userMethods[c.method] {
		return r.Known()
	}
	return r.Admin(fmt.Sprintf("the call %.64q", path.Base(c.method)))
}

// admit authorizes a call based on its headers, before its body is read. It must not block.
func (s *Server) admit(ctx context.Context, info *tap.Info) (context.Context, error) {
	caller := s.options.Guard.CallerOf(ctx)
	if caller.Unchecked() {
		return ctx, nil
	}
	c, rights := &userCall{caller, info.FullMethodName}, caller.Rights()
	if c.early() && certs.PeerOfCall(ctx).Name != "" {
		return context.WithValue(ctx, userCallKey{}, c), nil // checked later, in awaitPolicy
	}
	if from, ok := peer.FromContext(ctx); ok && rights.Known() == nil && !mux.Admit(from.Addr, false) {
		return ctx, status(kv.Errorf(kv.Unavailable, "%s", mux.TooMany))
	}
	if err := c.checkMethod(rights); err != nil {
		return ctx, s.refusal(err)
	}
	return context.WithValue(ctx, userCallKey{}, c), nil
}

// early reports whether the node has just started and has not yet received the access policy.
func (c *userCall) early() bool {
	err := c.Rights().Known()
	return err != nil && err.Kind == kv.Unavailable
}

// awaitPolicy delays a call with a verified certificate until the node has the access policy, and
// then authorizes the call. Rejecting it instead would fail writes, which etcd's client does not
// retry.
func (s *Server) awaitPolicy(ctx context.Context) error {
	c := userCallOf(ctx)
	if c == nil {
		return nil
	}
	if changed := c.Changed(); c.early() {
		select {
		case <-changed:
		case <-s.leader.lost.signal().Done():
		case <-time.After(kv.RequestTimeoutDefault):
		case <-ctx.Done():
		}
	}
	return s.refusal(c.checkMethod(c.Rights()))
}

// refusal counts an authorization failure and converts it to a gRPC status. It returns nil if err
// is nil.
func (s *Server) refusal(err *kv.Error) error {
	if err == nil {
		return nil
	}
	return status(s.options.Guard.Refused(err))
}

// guardedStore wraps a Store, and authorizes each request made for a user as well as its response.
type guardedStore struct {
	Store
	guard    *access.Guard
	keyspace kv.KeyspaceID
	version  func() kv.Version
}

// Ask forwards a request to the wrapped Store. For a user's call, it authorizes both the request
// and the response.
func (s guardedStore) Ask(ctx context.Context, q *kv.Revised) (*kv.Response, *kv.Error) {
	c := userCallOf(ctx)
	if c == nil {
		return s.Store.Ask(ctx, q)
	}
	rights := c.Rights()
	if rights.NameLease(q, s.keyspace); s.version == nil || s.version() < kv.VersionLeaseScopes {
		q.Scope = nil
	}
	p := access.Permit{Rights: rights, Request: &kv.Request{Revised: q}, Revisioned: s.keyspace}
	err := rights.Request(p.Request, s.keyspace)
	if err == nil {
		err = c.checkMethod(rights) // grants may have changed since the headers arrived
	}
	if err != nil {
		return nil, s.guard.Refused(err)
	}
	a, err := s.Store.Ask(ctx, q)
	if err != nil && err.Kind == kv.Denied && q.Scope != nil {
		return nil, s.guard.Refused(err)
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
	_, err := s.ask(ctx, &kv.Revised{Lease: &kv.LeaseRequest{Renew: []kv.LeaseID{l}}})
	return err
}

// authorizeWatch checks that the user may read the keys of a new watcher.
func (s *watchStream) authorizeWatch(k kv.Keys) error {
	if s.user == nil {
		return nil
	}
	return s.server.refusal(s.user.Rights().Keys(kv.VerbRead, k))
}

// authorizeEvents checks events immediately before they are sent, so that access control does not
// depend on how promptly closeOnRevocation runs.
func (s *watchStream) authorizeEvents(events []*event) error {
	if s.user == nil {
		return nil
	}
	rights := s.user.Rights()
	for _, e := range events {
		if rights.Key(kv.VerbRead, e.key) != nil { // do not return this error, which would reveal the key
			return s.server.refusal(rights.Revoked(s.server.options.Keyspace))
		}
	}
	return nil
}

// closeOnRevocation terminates the stream as soon as its user loses read access to the keys of any
// of its watchers. It returns when the stream ends.
func (s *watchStream) closeOnRevocation() {
	err := s.user.Await(s.grpc.Context(), func(r *access.Rights) *kv.Error {
		s.server.hub.mu.Lock()
		defer s.server.hub.mu.Unlock()
		for _, w := range s.watchers {
			if err := r.Keys(kv.VerbRead, w.keys); err != nil {
				return err
			}
		}
		return r.Some(kv.VerbRead, s.server.options.Keyspace)
	})
	if err != nil {
		s.end(s.server.refusal(err))
	}
}
