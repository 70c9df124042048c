package api

import (
	"bytes"
	"context"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// meterCall applies the limits on connections to a call, and returns a context in which its requests are
// metered. A connection is not counted while it only logs in.
func (s *Server) meterCall(ctx context.Context) (context.Context, error) {
	o := &s.options
	method, _ := grpc.Method(ctx)
	if o.Meter == nil || isHealthMethod(method) {
		return ctx, nil
	}
	var rights *access.Rights
	if c := userCallOf(ctx); c != nil {
		rights = c.Rights()
	} else {
		rights = o.Guard.Caller(certs.PeerOfCall(ctx), "", "").Rights()
	}
	client := o.Meter.EtcdCaller(ctx, rights, o.Keyspace).Calling(method)
	if from, ok := peer.FromContext(ctx); ok && rights.Known() == nil {
		if err := client.Connect(from.LocalAddr, from.Addr); err != nil {
			return ctx, grpcstatus.Error(codes.Unavailable, "etcdserver: "+err.Message)
		}
	}
	return client.Context(ctx), nil
}

// unmetered returns a context whose requests count as the node's own.
func unmetered(ctx context.Context) context.Context { return (*usage.Caller)(nil).Context(ctx) }

// metered sends an authorized request to the wrapped Store, within the limits of its caller.
func (s guardedStore) metered(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	client, request := usage.FromContext(ctx), &kv.Request{Revisioned: q}
	if !client.Limited() || !s.unlocks(ctx, q.Transaction) {
		if err := client.Wait(ctx, s.keyspace, request); err != nil {
			return nil, err
		}
	}
	a, err := s.Store.Ask(ctx, q)
	client.Done(s.keyspace, request, a, err)
	return a, err
}

// unlocks reports whether t only deletes the entry of an etcd lock or election, which no limit may
// delay (rule U14). Clients do that with an ordinary request. An entry ends in a slash and a lease ID
// in hexadecimal, as many other keys do, but it is also attached to that lease.
func (s guardedStore) unlocks(ctx context.Context, t *kv.Transaction) bool {
	if t == nil || len(t.Then) != 1 || len(t.Else) > 0 || t.Then[0].Delete == nil || len(t.Then[0].Delete.End) > 0 {
		return false
	}
	keys := t.Then[0].Delete.Keys
	lease, err := strconv.ParseInt(string(keys.Key[bytes.LastIndexByte(keys.Key, '/')+1:]), 16, 64)
	if err != nil || lease == 0 {
		return false
	}
	a, failure := s.Store.Ask(unmetered(ctx), &kv.RevisionedRequest{Range: &kv.Range{Keys: keys, KeysOnly: true}})
	return failure == nil && len(a.Revisioned.Result.Rows) == 1 &&
		a.Revisioned.Result.Rows[0].Lease == kv.LeaseID(lease)
}
