package server

import (
	"context"
	"slices"

	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// The Go client and kvcli of release 0.6.0 use the expiry index themselves, and take its absence to mean that
// no key expires. This file recognizes each request that relies on the index (rule V12).

// admitOld handles such a request. It records the client, which delays the upgrade, or refuses the request if
// that is too late. Every store is marked before the conversion begins, so no node refuses too late.
//
// kind must be one that the old client's caller does not retry.
func (s *Server) admitOld(client *usage.Caller, kind kv.Kind) *kv.Error {
	if s.backend.OldestVersion() < kv.VersionSafeDefaults {
		client.NoteOld()
		return nil
	}
	e := kv.RetiredIndex()
	e.Kind = kind
	return e
}

// admitOldCall is like admitOld for a gRPC call, and admits the calls of newer clients.
func (s *Server) admitOldCall(ctx context.Context, kind kv.Kind) *kv.Error {
	if wire.WasAnnounced(ctx) || wire.WasPassedOn(ctx) {
		return nil
	}
	return s.admitOld(s.meter.CallerOf(ctx, s.guard.CallerOf(ctx).Rights()), kind)
}

// admitTopology refuses the queries whose responses would let an old client conclude that no key expires.
func (s *Server) admitTopology(ctx context.Context, q *kv.TopologyQuery) *kv.Error {
	switch {
	case q.Time && q.Keyspace == "":
		// Only a backup asks this, before and after it reads. That includes each segment of a log.
		return s.admitOldCall(ctx, kv.TooNew)
	case q.Keyspace == kv.KeyspaceExpiry && s.backend.OldestVersion() >= kv.VersionSafeDefaults:
		// A write with a TTL, an export and an undo begin with this. So do the sweeps of an old node, which
		// must not delay the upgrade.
		return s.admitOldCall(ctx, kv.Denied)
	}
	return nil
}

// admitOld checks a request of a stream whose client has not announced itself.
func (s *stream) admitOld(q *kv.Request) *kv.Error {
	inIndex := func(k kv.Key) bool { return s.server.meter.Keyspace(k.Keyspace()).Name == kv.KeyspaceExpiry }
	writesIndex := func(p kv.Part) bool { return len(p.Writes) > 0 && inIndex(p.Writes[0].Key) }
	if q.Outcome == nil && inIndex(q.FirstKey()) ||
		q.Commit != nil && slices.ContainsFunc(q.Commit.Parts, writesIndex) {
		return s.server.admitOld(s.receiver.client, kv.Invalid)
	}
	return nil
}
