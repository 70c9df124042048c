package kvtest_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// TestNewClientKeepsBoundsAtALoneNode starts a client after the only running node has lost the oracle.
func TestNewClientKeepsBoundsAtALoneNode(t *testing.T) {
	const alone = 3 * time.Second
	nodes, key := kvtest.NewCluster(t, 3), []byte("k")
	_, err := nodes.Client().Put(t.Context(), key, []byte("v"))
	succeed(t, err)
	nodes.Kill(0)
	nodes.Kill(1)
	time.Sleep(alone + time.Second) // the node's lease outlasts its peers

	r := router.New(router.Config{Seeds: strings.Split(nodes.Target(), ",")})
	defer r.Close()
	noOracle := func(context.Context) (kv.Timestamp, *kv.Error) { return 0, kv.Errorf(kv.Unavailable, "no oracle") }
	if err := r.Refresh(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	// The node may never have reached the oracle.
	if p := r.PresentFor(t.Context(), time.Hour, "", noOracle); p.Dated && p.Age < alone {
		t.Errorf("the node reports an age of %v", p.Age)
	}

	c := nodes.Client()
	for name, bound := range map[string]client.ReadOption{
		"AtMostStale": client.WithBound(client.AtMostStale(alone - time.Second)),
		"StaleBy":     client.WithBound(client.StaleBy(alone - time.Second)),
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		_, err := c.Get(ctx, key, bound)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
