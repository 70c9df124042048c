package api

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/etcd/snapshot"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// snapshots saves the keyspace in etcd's snapshot format. The file is written completely before it
// is sent, because its layout is known only at the end.
type snapshots struct {
	server *Server
	prefix string
	turn   chan struct{} // allows one snapshot at a time, to limit disk usage
}

func newSnapshots(s *Server) *snapshots {
	x := &snapshots{
		server: s,
		prefix: fmt.Sprintf("etcd-snapshot-%d-", s.options.Keyspace),
		turn:   make(chan struct{}, 1),
	}
	if s.options.Scratch != "" {
		left, _ := filepath.Glob(filepath.Join(s.options.Scratch, x.prefix+"*")) // the pattern is valid
		for _, path := range left {
			_ = os.RemoveAll(path) // a leftover file only wastes space
		}
	}
	return x
}

// Snapshot implements pb.MaintenanceServer.
func (s *maintenanceService) Snapshot(_ *pb.SnapshotRequest, to pb.Maintenance_SnapshotServer) error {
	x, ctx := s.snapshots, to.Context()
	select {
	case x.turn <- struct{}{}:
		defer func() { <-x.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	file, err := x.make(unmetered(ctx)) // a backup must not use up the limit of the keyspace
	usage.FromContext(ctx).Record("admin", "Snapshot", kv.AsError(err))
	if err != nil {
		return status(kv.AsError(err))
	}
	defer file.Close()
	return send(file, to)
}

// make writes the file from the leader's state, or from this node's replica if the leader is
// absent. The two sources are never mixed, because the replica may lack the leader's newest
// revisions.
func (x *snapshots) make(ctx context.Context) (*snapshot.Writer, error) {
	s := x.server
	defer router.HoldCompaction(ctx,
		func(ctx context.Context, q *kv.RevisionedRequest) { _, _ = s.options.Store.Ask(ctx, q) })()
	if _, hasReplica := s.options.knownLeader(ctx); !hasReplica {
		return x.makeFrom(ctx, s.options.Store)
	}
	absent := s.leader.absent.signal()
	present, release := until(ctx, absent)
	defer release()
	if file, err := x.makeFrom(present, s.options.Store); err == nil || absent.Err() == nil {
		return file, err
	}
	return x.makeFrom(ctx, storeFunc(s.askReplica))
}

// makeFrom writes the file from a store, and starts over if a compaction overtakes it. The last
// attempt omits the history, which is the part that a compaction removes first.
func (x *snapshots) makeFrom(ctx context.Context, store Store) (*snapshot.Writer, error) {
	const attempts = 3
	source := snapshotSource{
		store:     store,
		space:     x.server.space,
		authority: x.server.authority,
	}
	for i := 1; ; i++ {
		file, err := snapshot.Create(x.server.options.Scratch, x.prefix)
		if err != nil {
			return nil, err
		}
		if err = source.fill(ctx, file, i < attempts); err == nil {
			return file, nil
		}
		file.Close()
		if kv.KindOf(err) != kv.TooOld || i == attempts {
			return nil, err
		}
	}
}

// snapshotSource reads the contents of a snapshot.
type snapshotSource struct {
	store     Store
	space     space
	authority *authority
}

// fill writes the keyspace as of the revision at which the leases were listed, so that every lease
// that a key refers to is in the file.
func (x snapshotSource) fill(ctx context.Context, file *snapshot.Writer, history bool) error {
	a, err := x.ask(ctx, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{List: true}})
	if err != nil {
		return err
	}
	leases, upTo := a.Revisioned.Leases, a.Revisioned.Revision
	a, err = x.ask(ctx, &kv.RevisionedRequest{State: &kv.StateQuery{Gaps: true}})
	if err != nil {
		return err
	}
	index, term, from := a.Revisioned.State.Index, a.Term, a.Revisioned.Compacted
	for _, g := range a.Revisioned.State.Gaps.Between(from, upTo) { // etcd has no gaps: treat them as compacted
		from = g.To
	}
	if !history || from > upTo { // a compaction may have happened after the leases were listed
		from = upTo
	}
	if from != 0 {
		if err := x.base(ctx, file, from); err != nil {
			return err
		}
	}
	// The changes include revision from, whose rows base leaves out. Without a compaction they
	// start at 2, the revision of the first write.
	if err := x.changes(ctx, file, max(from, 2)-1, upTo); err != nil {
		return err
	}
	for i := range leases {
		if err := file.Lease(&leases[i]); err != nil {
			return err
		}
	}
	t := x.authority.table()
	if t == nil { // without the users, the file would restore an unprotected keyspace
		return access.EtcdUnknown.Known()
	}
	if err := file.Auth(&t.Auth); err != nil {
		return err
	}
	return file.Finish(from, index, term)
}

func (x snapshotSource) ask(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, error) {
	a, err := x.store.Ask(ctx, q)
	switch {
	case err != nil:
		return nil, err
	case a.Revisioned == nil:
		return nil, errIncompleteResponse
	}
	return a, nil
}

// base writes the keys that exist at a revision and were last modified before it. To offload the
// leader, it reads from this node's replica if that has reached the revision.
func (x snapshotSource) base(ctx context.Context, file *snapshot.Writer, at kv.Revision) error {
	keys := kv.Keys{Key: x.space.full(nil), End: x.space.end}
	for keys.Key != nil {
		q := &kv.RevisionedRequest{Range: &kv.Range{Keys: keys, Revision: at, Uncounted: true}, Local: true}
		a, err := x.ask(ctx, q)
		if kv.KindOf(err) == kv.Future {
			a, err = x.ask(ctx, &kv.RevisionedRequest{Range: q.Range})
		}
		if err != nil {
			return err
		}
		for i := range a.Revisioned.Result.Rows {
			row := &a.Revisioned.Result.Rows[i]
			if row.ModRevision == at {
				continue
			}
			row.Key = user(row.Key)
			if err := file.Base(row); err != nil {
				return err
			}
		}
		keys.Key = a.Revisioned.Result.Resume
	}
	return nil
}

// changes writes the changes of the revisions in (after, upTo].
func (x snapshotSource) changes(ctx context.Context, file *snapshot.Writer, after, upTo kv.Revision) error {
	keys := kv.Keys{Key: x.space.full(nil), End: x.space.end}
	for after < upTo {
		a, err := x.ask(ctx, &kv.RevisionedRequest{Changes: &kv.Changes{Keys: keys, After: after, Bounded: true}})
		if err != nil {
			return err
		}
		if a.Revisioned.Omitted != nil && a.Revisioned.Revision <= upTo {
			if err := x.omitted(ctx, file, a.Revisioned); err != nil {
				return err
			}
		}
		for i := range a.Revisioned.Changes {
			c := &a.Revisioned.Changes[i]
			if c.ModRevision > upTo {
				return nil
			}
			c.Key = user(c.Key)
			if err := file.Change(c); err != nil {
				return err
			}
		}
		after = a.Revisioned.Revision
	}
	return nil
}

// omitted writes a revision that exceeds a page (rule R35).
func (x snapshotSource) omitted(ctx context.Context, file *snapshot.Writer, a *kv.RevisedAnswer) error {
	ask := func(q *kv.Changes) (*kv.RevisedAnswer, error) {
		piece, err := x.ask(ctx, &kv.RevisionedRequest{Changes: q})
		if err != nil {
			return nil, err
		}
		return piece.Revisioned, nil
	}
	return file.LargeRevision(a.Revision, func(add func(uint64, *kv.Change) error) error {
		return router.ReadPieces(a, ask, func(rank uint64, c *kv.Change) error {
			c.Key = user(c.Key)
			return add(rank, c)
		})
	})
}

// send streams a file in chunks, followed by its SHA-256 checksum.
func send(file *snapshot.Writer, to pb.Maintenance_SnapshotServer) error {
	const partBytes = 256 << 10
	p := &parts{to: to}
	sum := sha256.New()
	var out *bufio.Writer
	err := file.Send(func(bytes int64) io.Writer {
		p.remaining = uint64(bytes)
		out = bufio.NewWriterSize(io.MultiWriter(p, sum), partBytes)
		return out
	})
	if err == nil {
		err = out.Flush()
	}
	if err != nil {
		return err
	}
	_, err = p.Write(sum.Sum(nil))
	return err
}

// parts is an io.Writer that sends each write as one SnapshotResponse.
type parts struct {
	to        pb.Maintenance_SnapshotServer
	remaining uint64
}

// Write implements io.Writer.
func (p *parts) Write(b []byte) (int, error) {
	p.remaining -= min(p.remaining, uint64(len(b)))
	err := p.to.Send(&pb.SnapshotResponse{RemainingBytes: p.remaining, Blob: bytes.Clone(b), Version: snapshot.Version})
	return len(b), err
}
