package api

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestRebuiltMemberRefusesOnlyTheProbe(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // ends the wait for the replicas
	for _, rebuilt := range []bool{false, true} {
		o := Options{Name: "m", Joined: func() <-chan struct{} { return nil }, JoinedBefore: func() bool { return rebuilt }}
		read, probe := o.admitRange(ctx, &pb.RangeRequest{Key: []byte("k")}), o.admitRange(ctx, &pb.RangeRequest{Key: []byte(healthKey)})
		if (read == nil) != rebuilt || probe == nil {
			t.Errorf("rebuilt %v: a read gets %v, and the probe %v", rebuilt, read, probe)
		}
	}
}
