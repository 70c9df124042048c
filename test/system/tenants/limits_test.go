package tenants

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/proto/apipb"
)

func TestLimits(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	for _, api := range apis {
		t.Run("flood/"+api, func(t *testing.T) { floodStaysWithinItsLimit(w.in(t), api) })
		t.Run("connections/"+api, func(t *testing.T) { connectionsAreLimited(w.in(t), api) })
	}
	t.Run("debt", func(t *testing.T) { debtorKeepsItsLocks(w.in(t)) })
	t.Run("keyspace", func(t *testing.T) { keyspaceIsLimited(w.in(t)) })
	t.Run("restart", func(t *testing.T) { settingsSurviveARestart(w.in(t)) })
}

func floodStaysWithinItsLimit(w world, api string) {
	const limit = 20
	loud, quiet := "loud-"+api, "quiet-"+api
	w.addUser(loud)
	w.addUser(quiet)
	w.cli("user", "limit", loud, "--requests", fmt.Sprint(limit))
	began, stop, other := time.Now(), flood(w.Context(), w.connect(api, loud, 0), 10*limit), w.connect(api, quiet, 0)
	defer stop()
	w.eventually("the flood is limited", func() error {
		w.must(other(w.Context(), quiet))
		if u := w.usage(loud, keyspaceOf(api)); u.Limited < 10*limit || u.Requests < 2*limit {
			return fmt.Errorf("its usage is %+v", u)
		}
		return nil
	})
	if done, allowed := stop(), limit*(time.Since(began).Seconds()+1)+1; float64(done) > allowed {
		w.Errorf("%d puts succeeded, but the limit allows %.0f", done, allowed)
	}
	if u := w.usage(quiet, keyspaceOf(api)); u.Limited > 0 {
		w.Errorf("the other user has %+v", u)
	}
}

func connectionsAreLimited(w world, api string) {
	user := "leaky-" + api
	w.addUser(user)
	count := func() int64 { return w.usage(user, "").Connections + w.usage(user, "etcd").Connections }
	w.TB.(*testing.T).Run("open", func(t *testing.T) {
		w := w.in(t)
		first, second := w.connect(api, user, 0), w.connect(api, user, 0)
		w.must(first(t.Context(), "k"))
		w.cli("user", "limit", user, "--connections", "1")
		w.eventually("a refusal", func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := second(ctx, "k"); err == nil || !strings.Contains(err.Error(), "limit of 1 connections") {
				return fmt.Errorf("the put returned %v", err)
			}
			return nil
		})
		w.must(first(t.Context(), "k"))
	})
	w.eventually("closed connections do not count", func() error {
		if n := count(); n != 0 {
			return fmt.Errorf("%d do", n)
		}
		return nil
	})
}

// A user with a minute of debt is refused, except for what keeps or releases its leases and locks.
func debtorKeepsItsLocks(w world) {
	const ttl = 5
	ctx := w.Context()
	w.addUser("debtor")
	c, conn := w.client("debtor"), w.grpc("debtor", w.etcd[0])
	lock, err := c.Group("job").Lock(ctx, ttl*time.Second)
	w.must(err)
	etcd, leases := pb.NewKVClient(conn), pb.NewLeaseClient(conn)
	lease, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})
	w.must(err)
	entry, device := fmt.Appendf(nil, "job/%x", lease.ID), []byte("devices/001a2b00002f")
	w.must(errOf(etcd.Put(ctx, &pb.PutRequest{Key: device, Lease: lease.ID})))
	w.must(errOf(etcd.Put(ctx, &pb.PutRequest{Key: entry, Lease: lease.ID})))
	w.cli("user", "limit", "debtor", "--bytes", "1KiB")
	w.must(errOf(c.Put(ctx, []byte("large"), make([]byte, 1<<20))))

	keys := apipb.NewKeysClient(w.grpc("debtor", w.cluster.Nodes[0].Address))
	once := &apipb.PutRequest{Keyspace: new("shop"), Key: []byte("once"), IdempotencyKey: new("the-only-write-of-once")}
	w.refused(errOf(keys.Put(ctx, once)), "Unavailable")
	for _, api := range apis {
		soon, cancel := context.WithTimeout(ctx, (ttl+1)*time.Second) // the Go client retries for that long
		w.refused(w.connect(api, "debtor", 0)(soon, "refused"), "limit of 1024 bytes a second")
		cancel()
	}
	// The Go client pauses for half a second between its retries.
	if n := w.usage("debtor", "shop").Limited; n > 2*(ttl+1)+int64(len(apis)) {
		w.Errorf("%d requests were refused", n)
	}
	w.refused(errOf(w.admin.Get(ctx, []byte("refused"))), client.ErrNotFound.Error())

	for _, key := range []string{"events/1767431564107", "absent/694d7a1c03b2e805", string(device)} {
		w.refused(errOf(etcd.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(key)})), "limit")
	}
	w.must(errOf(keys.Outcome(ctx, &apipb.OutcomeRequest{Of: &apipb.OutcomeRequest_IdempotencyKey{IdempotencyKey: "a-write-that-was-never-sent"}})))
	w.cli("user", "limit", "debtor", "--connections", "1")
	w.must(errOf(apipb.NewLeasesClient(w.grpc("debtor", w.cluster.Nodes[0].Address)).RenewLease(ctx, &apipb.LeaseRequest{Id: int64(lock.Lease().ID())})))
	w.must(errOf(etcd.Put(ctx, &pb.PutRequest{Key: []byte("large"), Value: make([]byte, 1<<20)}))) // the change has cleared the debt
	w.must(lock.Unlock(ctx))                                                                       // proves that it was held throughout
	renewals, err := leases.LeaseKeepAlive(ctx)
	w.must(err)
	w.must(renewals.Send(&pb.LeaseKeepAliveRequest{ID: lease.ID}))
	w.must(errOf(renewals.Recv()))
	w.must(errOf(etcd.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: entry})))
	w.must(errOf(leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: lease.ID})))

	w.cli("user", "limit", "debtor", "--bytes", "none")
	w.must(errOf(keys.Put(ctx, once)))
}

// A listing of several pages completes, although its first page exceeds the limit.
func keyspaceIsLimited(w world) {
	const keys = 24
	ctx := w.Context()
	w.addUser("lister")
	etcd := pb.NewKVClient(w.grpc("lister", w.etcd[0]))
	for i := range keys {
		w.must(errOf(etcd.Put(ctx, &pb.PutRequest{Key: fmt.Append(nil, "list/", i), Value: make([]byte, 512<<10)})))
	}
	w.cli("keyspace", "limit", "etcd", "--bytes", "1KiB", "--connections", "1")
	stream, err := etcd.RangeStream(ctx, &pb.RangeRequest{Key: []byte("list/"), RangeEnd: []byte("list0")}, grpc.MaxCallRecvMsgSize(64<<20))
	for listed := 0; listed < keys; {
		w.must(err)
		var page *pb.RangeStreamResponse
		page, err = stream.Recv()
		listed += len(page.GetRangeResponse().GetKvs())
	}
	w.refused(errOf(etcd.Put(ctx, &pb.PutRequest{Key: []byte("k")})), `keyspace "etcd" is over its limit of 1024 bytes`)
	w.cli("keyspace", "limit", "etcd", "--bytes", "none")
	w.refused(w.connect("etcd", "lister", 0)(ctx, "k"), "limit of 1 connections")
	w.must(w.connect("etcd", "admin", 0)(ctx, "k"))
}

func settingsSurviveARestart(w world) {
	w.addUser("kept")
	w.cli("user", "limit", "kept", "--requests", "7")
	w.cli("user", "limit", "kept", "--connections", "9")
	w.cli("keyspace", "set", "shop", "--protect")
	w.cluster.KillAll(w)
	w.cluster.Nodes[0].Restart(w)
	for command, want := range map[string]string{
		"user list":                        `"requests_limit":7,"bytes_limit":null,"connections_limit":9`,
		"keyspace list":                    `"protected":true`,
		"keyspace drop shop --yes":         "--protect=false",
		"user limit admin --requests 1":    "cannot be limited",
		"user limit nobody --requests 1":   "does not exist",
		"user limit etcd:kept --bytes 1":   "kvcli keyspace limit",
		"user limit 10.0.0.7 --bytes 1":    "give the client a user",
		"user limit kept --requests 0":     "must be a positive amount, or none",
		"user limit kept":                  "specify a limit",
		"keyspace limit shop --requests 1": "kvcli user limit",
	} {
		if r := w.cluster.CLI(w, strings.Fields(command)...); !strings.Contains(r.Stdout+r.Stderr, want) || (r.Code == 0) != strings.HasSuffix(command, "list") {
			w.Errorf("%q is missing in %v", want, r)
		}
	}
	w.cli("user", "drop", "kept")
	w.cli("user", "add", "kept")
	if listed := w.cli("user", "list"); strings.Contains(listed, `"requests_limit":7`) {
		w.Errorf("a new user has the limit of a dropped one: %s", listed)
	}
	w.cli("keyspace", "set", "shop", "--protect=false")
	w.cli("keyspace", "drop", "shop", "--yes")
}

// A user without a limit fills the port, which the memory limit keeps small.
func TestAdminConnectsToAFullPort(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "--memory-limit", "256MiB")
	w.addUser("leaky")
	token := strings.TrimSpace(w.cli("user", "token", "admin"))
	var err error
	for i := 0; i < 2000 && err == nil; i++ {
		err = w.connect("http", "leaky", 0)(t.Context(), "k")
	}
	w.refused(err, "as many connections")
	w.cli("clients")
	w.cli("--certs", w.cluster.Certs(""), "--token", token, "put", "k", "v")
	w.cli("user", "limit", "leaky", "--connections", "10")
}
