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
	// AdmitCall blocks until a call may run. Unless it fails, the caller must call Done on the result.
	AdmitCall(ctx context.Context, timeout time.Duration) (kv.Admission, *kv.Error)
	// AdmitUpload is like AdmitCall, for a large request whose body has not been read. p is 0 if its
	// partition is not known yet.
	AdmitUpload(ctx context.Context, p kv.PartitionID, bytes int, timeout time.Duration) (kv.Admission, *kv.Error)
	// CountRefusal records a refusal in the node's metrics and health.
	CountRefusal(*kv.Error)
}

// ErrBacklog refuses a call that has waited too long in its socket. Its text never changes, so a port
// can encode it in advance. WithRetryAfter halves its argument, so it advises the longest pause.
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
