package main

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/client"
)

// startWithEtcdPort returns the address of a new node, and a connection to its etcd port.
func startWithEtcdPort(t *testing.T, flags ...string) (string, *grpc.ClientConn) {
	t.Helper()
	if testing.Short() {
		t.Skip("it starts a node")
	}
	s := startServer(t, append(flags, "--data", t.TempDir(), "--listen", "127.0.0.1:0", "--etcd-listen", "127.0.0.1:0")...)
	port := regexp.MustCompile(` etcd=(\S+)`).FindStringSubmatch(s.said())[1]
	conn, err := grpc.NewClient("passthrough:///"+port, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	noError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return s.Address, conn
}

// TestEtcdPortReportsAFullDisk has a headroom that is larger than any disk.
func TestEtcdPortReportsAFullDisk(t *testing.T) {
	ctx := t.Context()
	_, conn := startWithEtcdPort(t, "--headroom-bytes", fmt.Sprint(int64(1)<<60))
	keys := pb.NewKVClient(conn)
	_, err := keys.Put(ctx, &pb.PutRequest{Key: []byte("k")})
	if status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a put: %v", err)
	}
	if _, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 60}); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a new lease: %v", err)
	}
	_, err = keys.Put(ctx, &pb.PutRequest{Key: []byte("compact_rev_key"), Value: []byte("1")})
	noError(t, err)
	deleted, err := keys.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("compact_rev_key")})
	noError(t, err)
	_, err = keys.Compact(ctx, &pb.CompactionRequest{Revision: deleted.Header.Revision})
	noError(t, err)
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		a, err := pb.NewMaintenanceClient(conn).Alarm(ctx, &pb.AlarmRequest{})
		noError(t, err)
		if len(a.Alarms) == 1 && a.Alarms[0].Alarm == pb.AlarmType_NOSPACE {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("alarms: %v", a)
		}
	}
}

// TestEtcdPortReportsHistoryAndQuota fills a quota with the history of one key.
func TestEtcdPortReportsHistoryAndQuota(t *testing.T) {
	const versions, valueBytes, quota = 8, 1 << 20, 4 << 20
	ctx := t.Context()
	address, conn := startWithEtcdPort(t)
	keys, maintenance := pb.NewKVClient(conn), pb.NewMaintenanceClient(conn)
	put := func(key string, value []byte) error {
		_, err := keys.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: value})
		return err
	}
	for range versions {
		noError(t, put("k", make([]byte, valueBytes)))
	}
	admin, err := client.Open(ctx, address)
	noError(t, err)
	defer admin.Close()
	awaitAlarms := func(quota int64, want int) {
		noError(t, admin.Admin().SetQuota(ctx, "etcd", quota))
		for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
			a, err := maintenance.Alarm(ctx, &pb.AlarmRequest{})
			noError(t, err)
			r, err := maintenance.Status(ctx, &pb.StatusRequest{})
			noError(t, err)
			if len(a.Alarms) == want && len(r.Errors) == want && r.DbSizeQuota == quota && r.DbSizeInUse >= versions*valueBytes && r.DbSize >= r.DbSizeInUse {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("alarms %v, status %v", a, r)
			}
		}
	}
	awaitAlarms(quota, 1)
	if err := put("other", nil); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a put at a full quota: %v", err)
	}
	noError(t, put("compact_rev_key", fmt.Append(nil, versions)))
	_, err = maintenance.Defragment(ctx, &pb.DefragmentRequest{})
	noError(t, err)
	awaitAlarms(100*quota, 0)
	noError(t, put("other", nil))
}
