package router

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestRefreshTellsWhy: if time runs out while the map is asked for once more, the error is what was wrong before.
func TestRefreshTellsWhy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, r := newLone(t)
		hold := make(chan struct{})
		l.topology = func() (*kv.Topology, *kv.Error) {
			if l.refreshs > 2 { // the core's answer and the node's own, in the first round
				<-hold
			}
			return nil, kv.Errorf(kv.Unavailable, "too busy")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := r.Refresh(ctx, "")
		synctest.Wait() // the third question is asked beside this goroutine
		if err == nil || err.Kind != kv.Unavailable || l.refreshs != 3 {
			t.Errorf("after %d questions: %v", l.refreshs, err)
		}
		close(hold)
	})
}

// TestKeyspaceMadeDuringAQuestion: who has just made a keyspace finds it, though the answer to an earlier question is still on its way.
func TestKeyspaceMadeDuringAQuestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, r := newLone(t)
		hold := make(chan struct{})
		l.topology = func() (*kv.Topology, *kv.Error) {
			if l.refreshs > 1 {
				return whole()
			}
			<-hold
			return nil, kv.Errorf(kv.NotFound, "no such keyspace")
		}
		r.refresher.start(refreshKey{keyspace: "a"})
		go func() {
			synctest.Wait()
			close(hold)
		}()
		if k, err := r.Keyspace(t.Context(), "a"); err != nil || k.ID != 1 {
			t.Errorf("%+v, %v", k, err)
		}
	})
}
