package port

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
)

// TestEtcdPortReportsAFullDisk has a headroom that is larger than any disk.
func TestEtcdPortReportsAFullDisk(t *testing.T) {
	ctx := t.Context()
	_, conn := startWithEtcdPort(t, func(o *host.Options) { o.Storage.HeadroomBytes = 1 << 60 })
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
	address, conn := startWithEtcdPort(t, nil)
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
	defer func() { // the gauge counts the history too
		r, err := http.Get("http://" + strings.TrimPrefix(conn.Target(), "passthrough:///") + "/metrics")
		noError(t, err)
		defer r.Body.Close()
		text, err := io.ReadAll(r.Body)
		noError(t, err)
		var bytes float64
		_, line, _ := strings.Cut(string(text), "\netcd_mvcc_db_total_size_in_use_in_bytes ")
		if _, err := fmt.Sscan(line, &bytes); err != nil || bytes < versions*valueBytes {
			t.Errorf("the size in use is %v: %v", bytes, err)
		}
	}()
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

// TestLeasesCountAgainstTheQuota fills a keyspace that has no keys.
func TestLeasesCountAgainstTheQuota(t *testing.T) {
	ctx := t.Context()
	address, conn := startWithEtcdPort(t, nil)
	admin, err := client.Open(ctx, address)
	noError(t, err)
	defer admin.Close()
	leases := pb.NewLeaseClient(conn)
	const granted, quota = 100, 1000
	for id := range int64(granted) {
		_, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id + 1, TTL: 3600})
		noError(t, err)
	}
	noError(t, admin.Admin().SetQuota(ctx, "etcd", quota))
	awaitGrant := func(want codes.Code) {
		for end := time.Now().Add(time.Minute); ; time.Sleep(200 * time.Millisecond) {
			l, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 3600})
			if err == nil {
				_, err := leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: l.ID})
				noError(t, err)
			}
			if status.Code(err) == want {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("a grant: %v, want %v", err, want)
			}
		}
	}
	awaitGrant(codes.ResourceExhausted)
	time.Sleep(3 * time.Second) // the estimate from the log gives way to a measurement
	if _, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 3600}); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a grant after the measurement: %v", err)
	}
	for id := range int64(granted) {
		_, err := leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: id + 1})
		noError(t, err)
	}
	awaitGrant(codes.OK)
}

func TestKeyspaceCompactsItself(t *testing.T) {
	testenv.Long(t)
	const puts, kept = 20, 5
	ctx := t.Context()
	address, conn := startWithEtcdPort(t, nil)
	admin, err := client.Open(ctx, address)
	noError(t, err)
	defer admin.Close()
	keep := kv.AutoCompaction{Age: time.Second, Revisions: kept}
	if err := admin.Admin().SetAutoCompaction(ctx, "default", keep); kv.KindOf(err) != kv.Invalid {
		t.Errorf("for a keyspace without revisions: %v", err)
	}
	noError(t, admin.Admin().SetAutoCompaction(ctx, "etcd", keep))
	if all, err := admin.Admin().AutoCompactions(ctx); err != nil || len(all) != 1 || all[0].Keep != keep {
		t.Errorf("the settings are %v, %v", all, err)
	}
	keys, newest := pb.NewKVClient(conn), int64(0)
	for range puts {
		r, err := keys.Put(ctx, &pb.PutRequest{Key: []byte("k")})
		noError(t, err)
		newest = r.Header.Revision
	}
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		_, err := keys.Range(ctx, &pb.RangeRequest{Key: []byte("k"), Revision: newest - kept - 1})
		if status.Code(err) == codes.OutOfRange {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("a read of an old revision: %v", err)
		}
	}
	_, err = keys.Range(ctx, &pb.RangeRequest{Key: []byte("k"), Revision: newest - kept})
	noError(t, err)
}

// TestDefragmentCollectsWhatIsCompacted does not wait for the periodic collection.
func TestDefragmentCollectsWhatIsCompacted(t *testing.T) {
	const versions, valueBytes = 16, 1 << 20
	ctx := t.Context()
	_, conn := startWithEtcdPort(t, nil)
	keys, maintenance := pb.NewKVClient(conn), pb.NewMaintenanceClient(conn)
	value := make([]byte, valueBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // it never fails
	var revision int64
	for range versions {
		a, err := keys.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: value})
		noError(t, err)
		revision = a.Header.Revision
	}
	_, err := keys.Compact(ctx, &pb.CompactionRequest{Revision: revision})
	noError(t, err)
	_, err = maintenance.Defragment(ctx, &pb.DefragmentRequest{})
	noError(t, err)
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		r, err := maintenance.Status(ctx, &pb.StatusRequest{})
		noError(t, err)
		if r.DbSizeInUse < versions*valueBytes/4 {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("status %v", r)
		}
	}
	a, err := keys.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
	if err != nil || len(a.Kvs) != 1 || len(a.Kvs[0].Value) != valueBytes {
		t.Errorf("the newest version is lost: %v", err)
	}
}
