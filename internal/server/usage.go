package server

import (
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/kv"
)

// setRights records the caller's rights for the next batch.
func (r *receiver) setRights(rights *access.Rights, meter *usage.Meter) {
	if rights != r.rights && !r.forwarded {
		r.client = meter.Caller(rights, r.streamOrigin.from)
		r.owner = r.client.String()
	}
	r.rights = rights
}

// setOwner handles an owner frame, which only a node may send (rule U12).
func (r *receiver) setOwner(owner string) {
	if !r.rights.Node() {
		return
	}
	r.forwarded = true
	r.client = nil
	r.owner = owner
	if release := r.streamOrigin.release; release != nil {
		release()
	}
}

// authorize applies the caller's grants and limits to a request.
func (s *stream) authorize(o *streamRequest) (err *kv.Error) {
	q := o.Request
	o.client = s.receiver.client
	o.Client = s.receiver.owner
	o.keyspace = q.FirstKey().Keyspace()
	if o.client != nil && o.keyspace == 0 && q.Revisioned != nil {
		o.keyspace = s.server.router.KeyspaceOf(q.Partition)
	}
	if !s.receiver.rights.All() {
		s.server.placeEmptyScan(q)
	}
	o.permit, err = s.server.permit(s.receiver.rights, q)
	if err == nil && o.client != nil && !s.receiver.announced {
		err = s.admitOld(q)
	}
	if err != nil {
		o.client.Done(o.keyspace, q, nil, err)
		return err
	}
	wait, err := o.client.Reserve(o.keyspace, q)
	if wait > 0 {
		o.delay = &delay{wait: wait}
	}
	return err
}

// delay is the state of a request that waits for its limit. The stream goes on meanwhile, because it
// also carries the renewals of leases.
type delay struct {
	wait time.Duration

	mu                  sync.Mutex // orders the backend's Submit before its Cancel
	submitted, canceled bool
}

var errCanceledInDelay = kv.Errorf(kv.Unavailable, "the request was canceled while a limit delayed it")

func (o *streamRequest) submitDelayed() {
	o.delay.mu.Lock()
	defer o.delay.mu.Unlock()
	if o.delay.canceled {
		o.Answer(nil, errCanceledInDelay)
		return
	}
	o.delay.submitted = true
	o.Timeout = max(time.Until(o.deadline), time.Millisecond)
	o.stream.backend.Submit([]*kv.Submission{&o.Submission})
}

// cancel reports that the client no longer waits for a request. Answer is still called.
func (o *streamRequest) cancel() {
	if d := o.delay; d != nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.canceled = true
		if !d.submitted {
			return
		}
	}
	o.stream.backend.Cancel(&o.Submission)
}
