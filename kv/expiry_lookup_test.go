package kv

import (
	"testing"
	"time"
)

// TestKeptLifetime keeps a TTL again and again while cluster time runs and jumps. The end must move
// by each step exactly once, and by nothing else.
func TestKeptLifetime(t *testing.T) {
	at := func(d time.Duration) Timestamp { return MakeTimestamp(1e12+d.Milliseconds(), 0) }
	clock := &ClusterTime{Now: at(0)}
	e, want := Expiry{Version: at(0) + 7, TTL: time.Hour}, at(time.Hour)+7
	for i := range 20 {
		clock.Now += MakeTimestamp(1234, 0)
		if i%5 == 4 { // the bound is ahead of the clock, even after a small step
			clock.Steps = append(clock.Steps, TimeStep{Bound: clock.Now + MakeTimestamp(750, 0), By: 600 * time.Millisecond})
			clock.Now, want = clock.Now+MakeTimestamp(600, 0), want+MakeTimestamp(600, 0)
		}
		life := clock.Remaining(e.Lifetime())
		if life.End != want || life.Over {
			t.Fatalf("round %d: %+v, want the end %d", i, life, want)
		}
		key, value := (&Expiry{No: ExpiryKept | 3, Due: life.End, TTL: life.Left}).Encode()
		var err error
		if e, err = DecodeExpiry(key, value, clock.Now+MakeTimestamp(5000, 0)); err != nil { // a slow commit
			t.Fatal(err)
		}
	}
	clock.Now = want + 1
	if life := clock.Remaining(e.Lifetime()); life != (Remaining{End: want, Over: true}) {
		t.Errorf("after the end: %+v", life)
	}
}
