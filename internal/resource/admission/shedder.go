package admission

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/resource/overload"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// Shedder keeps the calls of gRPC and HTTP from using up a node's CPUs (rule M13). Most of their cost
// comes before a partition could refuse them. Package host implements it.
type Shedder interface {
	// AdmitCall blocks until a call may run. Unless it fails, the caller must call Done on the result.
	AdmitCall(ctx context.Context, timeout time.Duration) (kv.Admission, *kv.Error)
	// CountRefusal records a refusal in the node's metrics and health.
	CountRefusal(*kv.Error)
}

// ErrBacklog refuses a call that has waited too long in its socket. It is a constant, so that a port can
// encode it in advance.
var ErrBacklog = kv.Errorf(kv.Unavailable, "this node is overloaded: it reads its connections too slowly").
	WithRetryAfter(2 * kv.RetryAfterMax)

// Backlogged reports whether a call whose headers have just been read must be refused with ErrBacklog. Its
// timeout does not account for its wait in the socket, so its client may have given up. s may be nil.
func Backlogged(ctx context.Context, s Shedder) bool {
	waited := mux.Backlog(clientOf(ctx))
	if s == nil || waited < kv.RetryAfterMin || waited < overload.WaitMax(timeoutOf(ctx)) {
		return false
	}
	s.CountRefusal(ErrBacklog)
	return true
}

func timeoutOf(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return max(time.Until(deadline), time.Millisecond)
	}
	return kv.RequestTimeoutDefault
}
