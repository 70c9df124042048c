package router

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/kv"
)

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
