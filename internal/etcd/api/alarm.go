package api

import (
	"context"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// alarmLinger is how long NOSPACE stays listed after there is space again. That covers a script that
// compacts, defragments and disarms. It is not unlimited as in etcd, because a disarm reaches only
// one node.
const alarmLinger = time.Minute

// alarmLatch implements Options.DisarmAlarms. It affects only the Alarm call: writes, health checks
// and Status follow the actual space.
type alarmLatch struct {
	mu       sync.Mutex
	raised   time.Time // when the lack of space was last seen; zero after a disarm
	disarmed bool      // there has been neither space nor a rejected write since the last disarm
}

// rejected records that a write failed for lack of space.
func (l *alarmLatch) rejected(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.raised = now
	l.disarmed = false
}

// listed reports whether the alarm is listed, given whether the keyspace is full. If disarm is set,
// it then disarms the alarm.
func (l *alarmLatch) listed(now time.Time, full, disarm bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.disarmed = l.disarmed && full
	if full && !l.disarmed {
		l.raised = now
	}
	listed := now.Sub(l.raised) < alarmLinger
	if disarm {
		l.raised = time.Time{}
		l.disarmed = full
	}
	return listed
}

// alarmsFor returns the alarms that a request lists or disarms.
func (s *Server) alarmsFor(ctx context.Context, r *pb.AlarmRequest) []*pb.AlarmMember {
	disarm := r.Action == pb.AlarmRequest_DEACTIVATE
	switch {
	case r.Alarm == pb.AlarmType_CORRUPT, disarm && !s.options.DisarmAlarms:
		return nil
	case !s.options.DisarmAlarms:
		return s.alarms(ctx)
	}
	listed := s.alarm.listed(time.Now(), s.staysFull(ctx, disarm), disarm)
	if listed {
		return []*pb.AlarmMember{{MemberID: uint64(s.options.Member), Alarm: pb.AlarmType_NOSPACE}}
	}
	return nil
}

// staysFull reports whether the keyspace is full. The usage is a few seconds old, and the write that
// follows a disarm must find the space that was freed before it, so a disarm waits for newer figures.
func (s *Server) staysFull(ctx context.Context, disarm bool) bool {
	const waitMax, pollInterval = 3 * time.Second, 50 * time.Millisecond // etcdctl waits for 5 s
	began := time.Now()
	for s.alarms(ctx) != nil {
		if !disarm || time.Since(began) > waitMax || ctx.Err() != nil {
			return true
		}
		time.Sleep(pollInterval)
	}
	return false
}
