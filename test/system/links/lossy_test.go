package links

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestLossyNode drops 30% of the packets between the core's leader and both other nodes (L135).
func TestLossyNode(t *testing.T) { lossyNode(t, true) }

// TestNodeThatLosesIncomingPackets has a leader whose kernel counts no loss, so its peers must tell it.
func TestNodeThatLosesIncomingPackets(t *testing.T) { lossyNode(t, false) }

func lossyNode(t *testing.T, bothWays bool) {
	const countFrom, countUntil = 20 * time.Second, 40 * time.Second
	t.Parallel()
	s := launch(t, setup{nodes: 3}).connect(t)
	// A lossy node would forward HTTP requests over its links. A Go client may start at any node.
	s.endpoints = slices.DeleteFunc(s.endpoints, func(e endpoint) bool { return e.name != viaGo })
	l := startLoad(t, s, rates{puts: 2, transfers: 20})
	l.awaitService(t)

	n := s.leaderFirst(t)
	lossy := n[0]
	if leaders, err := s.metric(lossy, "kvd_leaders"); leaders == 0 {
		t.Fatalf("the metrics of the core's leader count no leaders: %v", err)
	}
	for _, other := range n[1:] {
		s.Filter(t, other, lossy, cluster.DropShare(30))
		if bothWays {
			s.Filter(t, lossy, other, cluster.DropShare(30))
		}
	}
	began := time.Now()
	var led time.Duration
	for ; time.Since(began) < countUntil; time.Sleep(500 * time.Millisecond) {
		asked := time.Since(began)
		leaders, err := s.metric(lossy, "kvd_leaders")
		check(t, err)
		if leaders > 0 {
			led = asked
		}
	}
	l.stop()
	t.Logf("node %d last led %.1f s after the loss began", lossy.ID, led.Seconds())
	if led > countFrom {
		t.Errorf("the node should have led nothing after %v", countFrom)
	}
	share, all := l.succeeded(viaGo, false, began.Add(countFrom), began.Add(countUntil))
	t.Logf("%.3f of %d transfers have succeeded", share, all)
	for _, r := range l.results {
		if at := r.began.Sub(began); r.err != nil && at >= countFrom {
			t.Logf("a request at %.1f s has failed: %v", at.Seconds(), r.err)
		}
	}
	if all == 0 || share < 0.99 {
		t.Error("at least 0.99 of the transfers should have succeeded")
	}
	for _, x := range n[1:] {
		for line := range strings.Lines(x.Log()) {
			if strings.Contains(line, "loses packets") && !strings.Contains(line, fmt.Sprint("node=", lossy.ID)) {
				t.Errorf("node %d takes a sound link for a lossy one: %s", x.ID, line)
			}
		}
	}
	s.await(t, "the status names the node", func() error {
		r, err := s.status(t)
		advice := slices.DeleteFunc(r.Advice, func(a string) bool { return !strings.Contains(a, "lose packets") })
		if len(advice) != 1 || !strings.Contains(advice[0], fmt.Sprint("node ", lossy.ID)) {
			return fmt.Errorf("the advice on lost packets is %q: %v", advice, err)
		}
		return nil
	})
	s.RemoveFilters(t)
	l.verify(t)
}
