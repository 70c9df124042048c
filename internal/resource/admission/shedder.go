package admission

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/resource/overload"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// Shedder keeps large bodies, and the calls of gRPC and HTTP, from using up a node's CPUs (rule M13).
// Most of their cost comes before a partition could refuse them. Package host implements it.
type Shedder interface {
	// ExpectCall reports whether a call whose headers have arrived is worth reading. It does not block.
	ExpectCall(timeout time.Duration) bool
	// AdmitCall blocks until a call with a request of the given size may run. Unless it fails, the caller must
	// call done, and tell it whether a partition has refused the call.
	AdmitCall(ctx context.Context, bytes int, timeout time.Duration) (done func(refused bool), _ *kv.Error)
	// AdmitUpload blocks until the body of a large request may be read. p is 0 if its partition is not known
	// yet. Unless it fails, the caller must call Done on the result.
	AdmitUpload(ctx context.Context, p kv.PartitionID, bytes int, timeout time.Duration) (kv.Admission, *kv.Error)
	// CountRefusal records a refusal in the node's metrics and health.
	CountRefusal(*kv.Error)
}

// ErrShed refuses a call from its headers. Its text never changes, so a port can encode it in advance.
// WithRetryAfter halves its argument, so it advises the longest pause.
var ErrShed = kv.Errorf(kv.Unavailable, "this node is overloaded: its calls wait too long to start").
	WithRetryAfter(2 * kv.RetryAfterMax)

// staleAgeMin keeps a short timeout and a delay of the scheduler from counting as an overload.
const staleAgeMin = 100 * time.Millisecond

// Shed reports whether a call whose headers have just been read must be refused with ErrShed. age is how long
// it is known to have waited before that. s may be nil.
func Shed(ctx context.Context, s Shedder, age time.Duration) bool {
	if s == nil {
		return false
	}
	// The timeout does not account for the wait in the socket. A node that is behind in reading or accepting
	// would thus work only for clients that have given up, and never catch up.
	timeout := timeoutOf(ctx)
	stale := age >= staleAgeMin && overload.TooLate(timeout, timeout-age) ||
		mux.Backlog(clientOf(ctx)) >= max(overload.WaitMax(timeout), kv.RetryAfterMin)
	if !stale && s.ExpectCall(timeout) {
		return false
	}
	s.CountRefusal(ErrShed)
	return true
}

func timeoutOf(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return max(time.Until(deadline), time.Millisecond)
	}
	return kv.RequestTimeoutDefault
}

// turnMax is how long the transfer of a large message can keep others waiting. A slower one is limited
// by its client or its network, and not by this node.
const turnMax = time.Second

// Turn is an admission that lasts while a large message is transferred. A nil Turn is over.
type Turn struct {
	admission kv.Admission
	timer     *time.Timer
}

// NewTurn returns a Turn that ends a after turnMax at the latest.
func NewTurn(a kv.Admission) *Turn { return &Turn{a, time.AfterFunc(turnMax, a.Done)} }

// End ends the admission, unless that has happened.
func (t *Turn) End() {
	if t != nil && t.timer.Stop() {
		t.admission.Done()
	}
}

// AwaitUpload blocks until the body of a large request may be read.
func (p *Port) AwaitUpload(
	ctx context.Context, partition kv.PartitionID, bytes int, timeout time.Duration,
) (*Turn, *kv.Error) {
	if p.Shedder == nil {
		return nil, nil
	}
	a, err := p.Shedder.AdmitUpload(ctx, partition, bytes, timeout)
	if err != nil {
		return nil, err
	}
	return NewTurn(a), nil
}
