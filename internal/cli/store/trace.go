package store

import (
	"context"
	"sync"

	"github.com/kvd-db/kvd/client"
)

// Request describes one attempt of a request to one node, or one participant of a commit, and its
// result.
type Request = client.RPCInfo

// These are the roles of a Request.
const (
	RoleReader      = client.RoleReader
	RoleAnchor      = client.RoleAnchor
	RoleParticipant = client.RoleParticipant
)

// Trace collects requests in order of completion.
type Trace struct {
	mu   sync.Mutex
	list []Request
}

// Add records a request.
func (t *Trace) Add(r Request) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.list = append(t.list, r)
}

// Requests returns the requests recorded so far.
func (t *Trace) Requests() []Request {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.list[:len(t.list):len(t.list)]
}

type traceKey struct{}

// WithTrace returns a context whose requests are recorded in t, if the Store was opened with
// Options.Traced.
func WithTrace(ctx context.Context, t *Trace) context.Context {
	return context.WithValue(ctx, traceKey{}, t)
}

// TraceOf returns the Trace of ctx, or nil if it has none.
func TraceOf(ctx context.Context) *Trace {
	t, _ := ctx.Value(traceKey{}).(*Trace)
	return t
}

// hooks returns client hooks that record the requests sent with a context from WithTrace.
func hooks() client.Hooks {
	return client.Hooks{
		RPC: func(ctx context.Context, i client.RPCInfo) {
			if t := TraceOf(ctx); t != nil {
				t.Add(i)
			}
		},
		Traced: func(ctx context.Context) bool { return TraceOf(ctx) != nil },
	}
}
