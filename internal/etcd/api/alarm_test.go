package api

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func TestAlarmLatch(t *testing.T) {
	var l alarmLatch
	now := time.Now()
	for _, step := range []struct {
		name                           string
		after                          time.Duration
		rejected, full, disarm, listed bool
	}{
		{name: "at the start"},
		{name: "while full", full: true, listed: true},
		{name: "in the response to a disarm", full: true, disarm: true, listed: true},
		{name: "after the disarm", full: true},
		{name: "after a rejected write", rejected: true, full: true, listed: true},
		{name: "soon after there is space", after: alarmLinger / 2, listed: true},
		{name: "long after there is space", after: alarmLinger},
		{name: "when disarmed again", full: true, disarm: true, listed: true},
		{name: "with space after the disarm"},
		{name: "when full again", full: true, listed: true},
	} {
		if now = now.Add(step.after); step.rejected {
			l.rejected(now)
		}
		if got := l.listed(now, step.full, step.disarm); got != step.listed {
			t.Errorf("%s: listed is %v", step.name, got)
		}
	}
}

func TestRejectedPutEndsADisarm(t *testing.T) {
	s := New(Options{Keyspace: 9, Store: fullStore{}})
	defer s.Close()
	s.alarm.listed(time.Now(), true, true)
	_, err := (&kvService{server: s}).Put(t.Context(), &pb.PutRequest{Key: []byte("a")})
	wantError(t, "the put", err, rpctypes.ErrGRPCNoSpace)
	if !s.alarm.listed(time.Now(), true, false) {
		t.Error("the alarm is still disarmed")
	}
}
