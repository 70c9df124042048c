package server

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
)

// ReadReplica serves a read from this node's replica of a revisioned keyspace. Unlike the router,
// it needs no cluster map and never contacts another node, so it works without a majority. q must
// not be modified afterward.
func (s *Server) ReadReplica(ctx context.Context, p kv.PartitionID, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	read := *q
	read.Local = true
	request := &kv.Request{Partition: p, Revisioned: &read}
	a, err := s.submit(ctx, request)
	if err != nil && err.Kind == kv.NotLeader { // the replica lost its leadership while the read waited
		return s.submit(ctx, request)
	}
	return a, err
}

// submit passes one read to the backend and waits for its reply.
func (s *Server) submit(ctx context.Context, q *kv.Request) (*kv.Response, *kv.Error) {
	// The backend responds even to a canceled request. The buffer keeps it from blocking once this
	// function has returned.
	done := make(replyChannel, 1)
	call := memory.CallOf(ctx)
	submission := &kv.Submission{Request: q, Caller: call.Credit(done)}
	if deadline, ok := ctx.Deadline(); ok {
		submission.Timeout = max(time.Until(deadline), time.Millisecond)
	}
	localBackend{s.backend, s}.Submit([]*kv.Submission{submission})
	select {
	case r := <-done:
		if err := call.Receive(q, r.response); err != nil {
			return nil, err
		}
		return r.response, r.err
	case <-ctx.Done():
	}
	s.backend.Cancel(submission)
	if ctx.Err() == context.DeadlineExceeded {
		return nil, kv.Errorf(kv.Timeout, "this node's replica did not respond before the deadline")
	}
	return nil, kv.Errorf(kv.Canceled, "the context was canceled")
}

// replyChannel receives the reply to one submission.
type replyChannel chan reply

// Answer sends the backend's reply on the channel. It implements kv.Caller.
func (c replyChannel) Answer(a *kv.Response, err *kv.Error) { c <- reply{response: a, err: err} }
