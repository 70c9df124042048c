package kvtest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// divert makes an address lead to the first node of a cluster, and closes its connections.
func divert(p *proxy, to *Cluster) {
	p.pointTo(to.nodes[0].host.ListenAddress())
	p.setCut(true)
	p.setCut(false)
}

func tunnelTo(c *Cluster) *proxy {
	p, err := newProxy()
	c.check(err, "tunnel")
	c.tb.Cleanup(p.close)
	divert(p, c)
	return p
}

func timeLimit(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func commitKey(ctx context.Context, db *client.Client, key string) error {
	_, err := db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		tx.Put([]byte(key), nil)
		return nil
	})
	return err
}

func wantKeyCount(t *testing.T, db *client.Client, want int64) {
	t.Helper()
	if n, err := db.Count(timeLimit(t, waitMax), client.Range{}); n != want || err != nil {
		t.Errorf("cluster %d has %d keys (%v), want %d", db.ClusterID(), n, err, want)
	}
}

// wantRefusal repeats a call with a growing timeout, until it has got far enough to find another cluster.
func wantRefusal(t *testing.T, call func(context.Context) error) {
	t.Helper()
	for d := 200 * time.Millisecond; ; d *= 2 {
		if err := call(timeLimit(t, d)); err == nil || d > waitMax {
			t.Fatalf("the call ended with %v", err)
		} else if strings.Contains(err.Error(), "belongs to cluster") {
			return
		}
	}
}

// TestAdvertisedAddressOfAnotherCluster: that cluster gets neither requests nor tokens, although it
// has the same CA, and the client continues through its seed, or once the address is right again.
func TestAdvertisedAddressOfAnotherCluster(t *testing.T) {
	t.Parallel()
	ctx, ours := timeLimit(t, 5*waitMax), NewSecureCluster(t, 1)
	other := newCluster(&Cluster{tb: t, ca: ours.ca}, []string{""})
	var denials atomic.Int64 // it would deny the token
	other.nodes[0].host.Guard().OnDenied = func(*kv.Error) { denials.Add(1) }
	token, err := ours.Client().Admin().NewToken(ctx, kv.UserAdmin)
	ours.check(err, "token")
	for _, options := range [][]client.Option{ours.asAdmin(), {client.WithCerts(ours.Certs("")), client.WithToken("", token)}} {
		seed := tunnelTo(ours)
		db, err := client.Open(ctx, seed.address(), options...)
		ours.check(err, "open")
		defer db.Close()
		status := func(ctx context.Context) error { _, err := db.Admin().NodeStatus(ctx, 1); return err }
		ours.check(errors.Join(commitKey(ctx, db, "before"), status(ctx)), "before")
		seed.setCut(true) // it would relay
		divert(ours.nodes[0].proxy, other)
		wantRefusal(t, func(ctx context.Context) error { return commitKey(ctx, db, "during") })
		wantRefusal(t, status)
		divert(ours.nodes[0].proxy, ours)
		ours.check(errors.Join(commitKey(ctx, db, "after"), status(ctx)), "after")
		seed.setCut(false)
		divert(ours.nodes[0].proxy, other)
		ours.check(errors.Join(commitKey(ctx, db, "relayed"), status(ctx)), "relayed")
		divert(ours.nodes[0].proxy, ours)
	}
	wantRefusal(t, func(ctx context.Context) error {
		if _, err := ours.nodes[0].server.Router().AskNode(ctx, other.Target(), &kv.AdminRequest{NodeStatus: &kv.NodeQuery{}}); err != nil {
			return err
		}
		return nil
	})
	if wantKeyCount(t, other.Client(), 0); denials.Load() != 0 {
		t.Errorf("the other cluster has denied %d requests", denials.Load())
	}
}

func TestSeedOfAnotherCluster(t *testing.T) {
	t.Parallel()
	ctx, ours, other := timeLimit(t, 5*waitMax), NewServer(t), NewServer(t)
	id := ours.Client().ClusterID()
	if _, err := client.Open(ctx, fmt.Sprintf("kvd://%s?cluster_id=%d", other.Target(), id)); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("with the wrong ID, Open returns %v", err)
	}
	for c, want := range map[*Cluster]int{ours: http.StatusOK, other: http.StatusServiceUnavailable} {
		q, _ := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+c.Target()+"/v1/default/keys/k", strings.NewReader("v"))
		q.Header.Set("Kvd-Cluster-Id", fmt.Sprint(id))
		q.Close = true
		a, err := http.DefaultClient.Do(q)
		ours.check(err, "HTTP")
		if a.Body.Close(); a.StatusCode != want {
			t.Errorf("the status is %d, want %d", a.StatusCode, want)
		}
	}
	for { // a seed that responds late has no say
		db, err := client.Open(ctx, other.Target()+","+ours.Target())
		if errors.Is(err, client.ErrInvalid) {
			break
		}
		ours.check(err, "seeds that disagree")
		db.Close()
	}

	// The client stays with a cluster that it can still reach.
	tunnel := tunnelTo(ours)
	db, err := client.Open(ctx, tunnel.address())
	ours.check(err, "open")
	defer db.Close()
	divert(tunnel, other)
	for range 30 { // each call picks an address at random
		_, err := db.Admin().Keyspaces(ctx)
		ours.check(errors.Join(err, commitKey(ctx, db, "k")), "after the tunnel has moved")
	}

	// A seed that was wrong from the start does not take over during an outage.
	tunnel.setCut(true)
	db, err = client.Open(ctx, ours.Target()+","+tunnel.address())
	ours.check(err, "open with a stray seed")
	defer db.Close()
	tunnel.setCut(false)
	ours.Kill(0)
	for range 2 {
		if err := commitKey(timeLimit(t, time.Second), db, "k"); err == nil || db.ClusterID() != id {
			t.Errorf("during an outage, a commit to cluster %d returns %v", db.ClusterID(), err)
		}
	}
	wantKeyCount(t, other.Client(), 0)
}

// TestReplacedCluster: nothing reaches the cluster that has taken the place of the client's, and the
// client continues once its own is back.
func TestReplacedCluster(t *testing.T) {
	t.Parallel()
	ctx, old, fresh := timeLimit(t, 5*waitMax), NewServer(t), NewServer(t)
	db, key := old.Client(), []byte("k")
	id := db.ClusterID()
	old.check(commitKey(ctx, db, "before"), "commit")
	divert(old.nodes[0].proxy, fresh)
	// A commit on the broken connection would be ambiguous.
	wantRefusal(t, func(ctx context.Context) error { _, err := db.Get(ctx, key); return err })

	for what, call := range map[string]func(context.Context) error{
		"update": func(ctx context.Context) error { return commitKey(ctx, db.In("default"), "k") },
		"admin":  func(ctx context.Context) error { _, err := db.Admin().Keyspaces(ctx); return err },
		"count":  func(ctx context.Context) error { _, err := db.Count(ctx, client.Range{}); return err },
		"lock":   func(ctx context.Context) error { _, err := db.Group("g").TryLock(ctx, time.Hour); return err },
	} {
		var last error
		wantRefusal(t, func(ctx context.Context) error { last = call(ctx); return last })
		if !errors.Is(last, client.ErrClusterChanged) || !errors.Is(last, client.ErrUnavailable) {
			t.Errorf("%s: %v", what, last)
		}
	}
	wantKeyCount(t, fresh.Client(), 0)

	divert(old.nodes[0].proxy, old)
	old.check(commitKey(ctx, db, "after"), "commit")
	if wantKeyCount(t, db, 2); db.ClusterID() != id {
		t.Errorf("the client has moved from cluster %d to %d", id, db.ClusterID())
	}
}
