package router

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// ClusterTime queries the core's leader for the state of cluster time, which every supported
// release reports. The result is nil if a node responds with a map instead, and keyspace keeps that
// response small.
func (r *Router) ClusterTime(ctx context.Context, keyspace string) (*kv.ClusterTime, *kv.Error) {
	a, err := r.Admin(ctx, "", &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: keyspace, Time: true}})
	if err != nil {
		return nil, err
	}
	if a.Topology.Time == nil {
		return nil, kv.Errorf(kv.Unavailable, "the core's leader has not reported cluster time").
			WithRemedy(": try again")
	}
	return a.Topology.Time, nil
}

// CheckTime returns an error unless t shows that the timestamps in a period were close to the wall
// clocks.
func CheckTime(t *kv.ClusterTime, from, to kv.Timestamp) *kv.Error {
	switch {
	case !t.Verified:
		return kv.Errorf(kv.Unavailable,
			"cluster time is not verified, because of wrong clocks, an upgrade or a recovery: see kvcli status, or read at a version")
	case !t.Verifies(from, to):
		return kv.Errorf(kv.Invalid,
			"cluster time was not verified at that time, because of wrong clocks, an upgrade or a recovery: choose another time, or read at a version")
	}
	return nil
}

// A timestamp that was made from a wall clock can be ahead of the oracle, which reads its clock once
// per tick. These limits, relative to this machine's clock, say which timestamps are worth a wait.
const (
	presentAhead  = kv.TimeErrorMax / 2 // the difference up to which two wall clocks agree (rule T1)
	presentBehind = 2 * kv.TimeErrorMax // verified cluster time has passed anything older
)

// IsPresent reports whether a timestamp is so close to this machine's clock that the oracle should
// be about to reach it, if it has not done so yet.
func IsPresent(t kv.Timestamp) bool {
	ahead := time.Until(time.UnixMilli(t.UnixMillis()))
	return -presentBehind < ahead && ahead <= presentAhead
}

// retryPresent makes the refusal of a read at the present time retryable, and returns other errors
// unchanged. Reading at an older timestamp instead would let two reads at one time differ.
func retryPresent(q *kv.Request, err *kv.Error) *kv.Error {
	var at kv.Timestamp
	switch {
	case err.Kind != kv.Future:
		return err
	case q.Read != nil:
		at = max(q.Read.Timestamp, q.Read.NotBefore)
	case q.Scan != nil:
		at = max(q.Scan.Timestamp, q.Scan.NotBefore)
	}
	if !IsPresent(at) {
		return err
	}
	return kv.Errorf(kv.Unavailable, "cluster time has not reached %v yet", at).
		WithRemedy(": try again")
}
