package cli

import (
	"context"
	"slices"
	"sync"

	"github.com/kvd-db/kvd/client"
)

// trace collects the requests of a command in order of completion, for explain.
type trace struct {
	mu   sync.Mutex
	list []client.RPCInfo
}

func (t *trace) add(r client.RPCInfo) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.list = append(t.list, r)
}

// requests returns the requests recorded so far.
func (t *trace) requests() []client.RPCInfo {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clip(t.list)
}

type traceKey struct{}

// withTrace returns a context whose requests are recorded in t, or nowhere if t is nil. The client
// must have been opened with traceHooks.
func withTrace(ctx context.Context, t *trace) context.Context {
	return context.WithValue(ctx, traceKey{}, t)
}

// traceOf returns the trace of ctx, or nil if it has none.
func traceOf(ctx context.Context) *trace {
	t, _ := ctx.Value(traceKey{}).(*trace)
	return t
}

// traceHooks returns client hooks that record the requests sent with a context from withTrace.
func traceHooks() client.Hooks {
	return client.Hooks{
		RPC: func(ctx context.Context, i client.RPCInfo) {
			if t := traceOf(ctx); t != nil {
				t.add(i)
			}
		},
		Traced: func(ctx context.Context) bool { return traceOf(ctx) != nil },
	}
}
