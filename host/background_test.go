package host

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// A file begins with the share that the one before it had left, each kind of work with its own, and rests are counted.
func TestBackgroundRemembersItsShare(t *testing.T) {
	var now kv.Instant
	b := newBackground(func() kv.Instant {
		now = now.Add(time.Millisecond) // each look is late
		return now
	})
	ended := make(chan struct{})
	close(ended)
	w := mvcc.Background{Flush: true, Ended: ended, Share: func(kv.Instant) float64 { return 0.1 }}
	pause := b.pace(w)
	for range 20 {
		pause()
	}
	share, rested := b.flushes.share.Load(), b.flushes.seconds()
	if rested == 0 || b.compactions.seconds() != 0 || b.compactions.share.Load() == share {
		t.Errorf("a flush made flushes rest %v s, compactions %v s", rested, b.compactions.seconds())
	}
	b.pace(w)()
	if b.flushes.share.Load() > share {
		t.Error("the second file began anew")
	}
}
