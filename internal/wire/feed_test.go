package wire

import (
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// randomFeed is a scan of changes.
func randomFeed(rng *rand.Rand) *kv.Scan {
	return &kv.Scan{
		Span: randomSpan(rng), Timestamp: kv.Timestamp(rng.Uint64()), Bytes: rng.IntN(kv.ScanPageBytesMax), Stale: kv.Stale{Follower: rng.IntN(2) == 0},
		Feed: &kv.Feed{After: kv.Timestamp(rng.Uint64()), Previous: rng.IntN(2) == 0, Wait: time.Duration(rng.IntN(2000)) * time.Millisecond},
	}
}

func randomChanged(rng *rand.Rand) kv.Changed {
	row := func() kv.Row {
		r := kv.Row{Key: randomBytes(rng, 9), Value: randomBytes(rng, 20), Version: kv.Timestamp(rng.Uint64())}
		if rng.IntN(2) == 0 {
			r.Life = &kv.RowLifetime{Lifetime: randomLifetime(rng), Ends: kv.Timestamp(rng.Uint64())}
		}
		return r
	}
	c := kv.Changed{Row: row(), Deleted: rng.IntN(3) == 0}
	if c.Deleted {
		c.Value = nil
		c.Expired = rng.IntN(2) == 0
	}
	if rng.IntN(2) == 0 {
		c.ID = randomID(rng)
	}
	if rng.IntN(2) == 0 {
		previous := row()
		previous.Key = c.Key
		c.Previous = &previous
	}
	return c
}

// TestFeedsSurvive: clients ask for changes, nodes do not ask each other.
func TestFeedsSurvive(t *testing.T) {
	rng := rand.New(rand.NewPCG(13, 13))
	for range 2000 {
		q := &kv.Request{Partition: 7, Generation: 8, Scan: randomFeed(rng)}
		body := frames(t, AppendRequest(AppendHead(nil, 42), 1, time.Second, q))[0].Body
		var op Op
		if err := DecodeRequest(body, &op); err != nil || !reflect.DeepEqual(&op.Request, q) {
			t.Fatalf("%v\ngot  %+v\nwant %+v", err, op.Request.Scan, q.Scan)
		}
		if got, err := DecodeCall(AppendCall(nil, q)); err == nil {
			t.Fatalf("a node asked %+v", got)
		}
		a := &kv.Response{Timestamp: 9, Changes: list(rng, 5, func() kv.Changed { return randomChanged(rng) })}
		body = frames(t, AppendResponse(AppendHead(nil, 42), 1, a))[0].Body
		var got, short Reply
		if err := DecodeResponse(body, &got); err != nil || !reflect.DeepEqual(&got.Response, a) {
			t.Fatalf("%v\ngot  %+v\nwant %+v", err, got.Response.Changes, a.Changes)
		}
		if err := DecodeResponse(body[:len(body)-1], &short); err == nil || err.Kind != kv.Invalid {
			t.Fatalf("cut short: %v", err)
		}
	}
}
