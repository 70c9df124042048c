package router

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestFar: the way to a node is what its pipe took to open, or a read if that was quicker. A commit waits for a majority, which
// says nothing of the way.
func TestFar(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &link{router: &Router{}, address: "there", pending: map[uint64]*ClientCall{}}
		l.work.L = &l.mu
		ask := func(q *kv.Request, took time.Duration) {
			c := newClientCall()
			c.end.at = time.Now().Add(time.Minute)
			if err := l.submit(c, q, time.Now(), 0); err != nil {
				t.Fatal(err)
			}
			time.Sleep(took)
			l.mu.Lock()
			defer l.mu.Unlock()
			delete(l.pending, c.at.id)
			l.roundTrip.answered(time.Now())
		}
		commit := &kv.Request{Partition: 2, Commit: &kv.Commit{Writes: []kv.Write{{Kind: kv.WritePut, Key: key}}}}
		read := &kv.Request{Partition: 2, Read: &kv.Read{Keys: []kv.Key{key}}}
		for _, x := range []struct {
			what string
			do   func()
			far  bool
		}{
			{"a slow commit", func() { ask(commit, time.Second) }, false},
			{"a long way", func() { l.opened(2 * time.Millisecond) }, true},
			{"a slow read", func() { ask(read, time.Second) }, true},
			{"a quick read", func() { ask(read, 100*time.Microsecond) }, false},
			{"a slow commit", func() { ask(commit, time.Second) }, false},
		} {
			if x.do(); l.far() != x.far {
				t.Errorf("after %s far is %v", x.what, !x.far)
			}
		}
		l.close()
	})
}

// TestSilenceOfAbandonedCalls: a node that answers nothing is found out, even if those who ask it give up early, one after the other.
func TestSilenceOfAbandonedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newIdleLink()
		cut := false
		heartbeat := l.begin(func() { cut = true })
		defer heartbeat.Stop()
		for range 4 {
			c := newClientCall()
			c.end.at = time.Now().Add(time.Minute)
			if err := l.submit(c, &kv.Request{Partition: 2, Read: &kv.Read{Keys: []kv.Key{key}}}, time.Now(), 0); err != nil {
				t.Fatal(err)
			}
			l.mu.Lock()
			for len(l.queue.batches) > 0 {
				l.queue.take() // it is sent
			}
			l.mu.Unlock()
			time.Sleep(SilenceMax * 2 / 3)
			l.abandon(c)
		}
		synctest.Wait()
		l.mu.Lock()
		defer l.mu.Unlock()
		if !cut {
			t.Errorf("nobody noticed that the node was silent for %v", 4*SilenceMax*2/3)
		}
	})
}
