package api

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/kv"
)

// watchService implements etcd's Watch service.
type watchService struct {
	pb.UnimplementedWatchServer
	server *Server
}

// Watch implements pb.WatchServer.
func (s *watchService) Watch(g pb.Watch_WatchServer) error {
	err := s.serve(g)
	if ended, ok := errors.AsType[sessionEnded](err); ok {
		select {
		case <-time.After(policySpread):
		case <-g.Context().Done():
		}
		return ended.error
	}
	return err
}

// serve runs a stream. The handler's goroutine is the sender. A second goroutine receives the
// requests until the stream ends.
func (s *watchService) serve(g pb.Watch_WatchServer) error {
	release, err := s.server.hub.memory.admit(g.Context(), streamBytes)
	if err != nil {
		return err
	}
	defer release()
	w := newWatchStream(s.server, g)
	s.server.hub.open(w)
	defer s.server.hub.close(w)
	defer w.fetcher.Wait()
	defer w.end(rpctypes.ErrGRPCWatchCanceled)
	s.server.group.Go(w.receive)
	if w.user != nil {
		s.server.group.Go(w.closeOnRevocation)
	}
	return w.send()
}

// Special watcher IDs.
const (
	anyWatcher  = 0  // in a request, lets the server choose the ID
	allWatchers = -1 // in a response, refers to no watcher or to the whole stream
)

// Reasons for rejecting a watcher, with etcd's texts.
const (
	reasonEmpty       = "mvcc: watcher range is empty"
	reasonDuplicateID = "mvcc: duplicate watch ID provided on the WatchStream"
)

// receive handles the client's requests until the client stops sending or the stream ends.
func (s *watchStream) receive() {
	for s.hasRoom() {
		r := &pb.WatchRequest{}
		err := s.grpc.RecvMsg(r)
		if errors.Is(err, io.EOF) {
			return // half-closed; the client still receives events
		}
		if err != nil {
			s.end(err)
			return
		}
		switch u := r.RequestUnion.(type) {
		case *pb.WatchRequest_CreateRequest:
			s.create(u.CreateRequest)
		case *pb.WatchRequest_CancelRequest:
			if w := s.watchers[u.CancelRequest.GetWatchId()]; w != nil {
				s.server.hub.leave(w)
			}
		case *pb.WatchRequest_ProgressRequest:
			s.server.hub.requestProgress(s)
		}
	}
}

func (s *watchStream) create(r *pb.WatchCreateRequest) {
	if r == nil {
		return
	}
	key, end := r.Key, r.RangeEnd
	if len(key) == 0 {
		key = []byte{0} // the smallest key
	}
	id, keys, reason := r.WatchId, s.server.space.keys(key, end), ""
	denied := s.authorizeWatch(keys)
	switch open := len(end) == 1 && end[0] == 0; {
	case denied != nil:
		reason = denied.Error()
	case r.StartRevision < 0:
		reason = rpctypes.ErrCompacted.Error()
	case len(end) > 0 && !open && bytes.Compare(key, end) >= 0:
		reason = reasonEmpty
	case id == anyWatcher:
		for s.watchers[s.nextID] != nil {
			s.nextID++
		}
		id = s.nextID
		s.nextID++
	case s.watchers[id] != nil:
		reason = reasonDuplicateID
	}
	if reason != "" {
		s.refuse(reason)
		return
	}
	release, err := s.server.hub.memory.admit(s.ctx, watcherBytes+len(keys.Key)+len(keys.End))
	if err != nil {
		s.refuse(err.Error())
		return
	}
	w := &watcher{
		id: id, stream: s, release: release, keys: keys, start: kv.Revision(r.StartRevision),
		previous: r.PrevKv, fragment: r.Fragment, progress: r.ProgressNotify, quiet: true,
		noPuts:   slices.Contains(r.Filters, pb.WatchCreateRequest_NOPUT),
		noDelete: slices.Contains(r.Filters, pb.WatchCreateRequest_NODELETE),
	}
	stranded := s.server.ofDroppedKeyspace(s.ctx, w.start)
	if !s.server.hub.admit(s.ctx, w) {
		release()
	} else if stranded {
		n := s.notice(id, kv.Revision(s.server.newest.revision.Load()))
		n.canceled = true
		n.compacted = s.server.options.Floor
		s.server.hub.drop(w, n)
	}
}

// ofDroppedKeyspace reports whether a watch resumes at a revision of an earlier keyspace with the same name,
// while this one has yet to skip it (rule R40). Such a watch would otherwise wait for the first write.
func (s *Server) ofDroppedKeyspace(ctx context.Context, start kv.Revision) bool {
	const empty = 1 // the revision of a keyspace that was never written to
	if start <= empty+1 || start >= s.options.Floor || s.newest.revision.Load() > empty {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, pollWait+pollGrace)
	defer cancel()
	a, err := s.leaderFirst(ctx, &kv.RevisionedRequest{State: &kv.StateQuery{}})
	return err == nil && a.Revisioned.Revision == empty && !a.Revisioned.State.Importing
}

// progressEvery returns the delay until a stream's next periodic progress notification. It adds
// jitter, so that streams that started together are not notified together.
func (s *Server) progressEvery() time.Duration {
	d := s.options.ProgressEvery
	return d + rand.N(d/10+1)
}
