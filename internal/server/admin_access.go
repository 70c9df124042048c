package server

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/kv"
)

// admin serves an admin request for the caller of ctx. The host has authorized the method. This adds the
// checks that depend on the keyspaces in the request and in its response, which no other node repeats.
func (svc *adminService) admin(ctx context.Context, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	s := svc.server
	caller := s.guard.CallerOf(ctx)
	if err := s.admitAdmin(ctx, caller, q); err != nil {
		return nil, s.guard.Refused(s.meter.CallerOf(ctx, caller.Rights()).Denied(err))
	}
	a, err := s.admin(ctx, q)
	if err != nil {
		return nil, err
	}
	rights := caller.Rights()
	shown := *caller.ReviewAdmin(a)
	if shown.Topology != nil && s.guard.Upgraded() {
		shown.Topology = rights.Map(shown.Topology)
	}
	if a.Policy != nil {
		answer := *a.Policy
		var refusal *kv.Error
		answer.Policy, refusal = caller.ReviewPolicy(answer.Policy, q.Policy.Former != "")
		if refusal != nil {
			return nil, s.guard.Refused(refusal)
		}
		shown.Policy = &answer
	}
	return &shown, nil
}

// admitAdmin checks a request against the caller's locked keyspaces (rule U15).
func (s *Server) admitAdmin(ctx context.Context, caller access.Caller, q *kv.AdminRequest) *kv.Error {
	changed := caller.Changed()
	rights := caller.Rights()
	if rights.Undecided() && rights.AdminRequest(q, 0) != nil { // the node has just started
		s.policies.refresh()
		select {
		case <-changed:
		case <-ctx.Done():
		case <-time.After(policyInterval):
		}
		rights = caller.Rights()
	}
	var keyspace kv.KeyspaceID
	if p := q.Partition(); p != 0 && rights.Locked() && !rights.Undecided() {
		keyspace = s.router.KeyspaceOf(p)
		if keyspace == 0 {
			if err := s.router.Refresh(ctx, ""); err != nil {
				return err
			}
			keyspace = s.router.KeyspaceOf(p)
		}
	}
	refusal := rights.AdminRequest(q, keyspace)
	if refusal != nil && refusal.Kind == kv.Denied && q.Join != nil {
		return s.admitJoin(ctx, q.Join)
	}
	return refusal
}

// admitJoin admits a new node without credentials only at the address of a member. Root has then added
// it with etcd's member API, or it replaces a lost disk. Replicas are sent only to that address.
func (s *Server) admitJoin(ctx context.Context, q *kv.JoinCluster) *kv.Error {
	a, err := s.admin(ctx, &kv.AdminRequest{Status: &kv.StatusQuery{Members: &kv.MembersQuery{}}})
	if err != nil {
		return kv.AsError(err)
	}
	leadsThere := func(url string) bool { return strings.HasSuffix(url, "://"+q.Address) }
	for _, m := range a.Members.Members {
		if m.Address == q.Address || slices.ContainsFunc(m.PeerURLs, leadsThere) {
			return nil
		}
	}
	const why = "etcd's authentication protects a keyspace of this cluster, so an unknown node cannot join: " +
		"add it with etcdctl member add, or start it with --etcd-listen and root's password in --etcd-root-password-file"
	return (&kv.Error{Kind: kv.Denied, What: why}).WithMessage("%s", why)
}
