package engine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// ordinary holds the keys of the range keyspace.
var ordinary = span{0, 3000}

func clientRange(s span) client.Range { return client.Range{Start: keyOf(s.from), End: keyOf(s.to)} }

// update commits edits to the range keyspace and to its model. Calls must not overlap. A further key
// names the newest update, so that a repetition can tell whether and when it was committed.
func (s *soak) update(_ context.Context, r *rand.Rand) {
	edits := []edit{newEdit(r, hot), newEdit(r, span{hot.to, ordinary.to})}
	key, name := []byte("writer"), strconv.FormatUint(r.Uint64(), 36)
	var at client.Timestamp
	s.retry("a transaction", func(ctx context.Context) error {
		commit, err := s.db.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
			last, err := tx.Get(ctx, key)
			if string(last.Value) == name || err != nil && !errors.Is(err, client.ErrNotFound) {
				at = last.Version
				return err
			}
			tx.Put(key, []byte(name))
			for _, e := range edits {
				if e.value == "" {
					tx.DeleteRange(clientRange(e.span))
				}
				for k := e.from; k < e.to && e.value != ""; k++ {
					tx.Put(keyOf(k), []byte(e.value))
				}
			}
			return nil
		})
		if err == nil && at == 0 {
			at = commit.Timestamp
		}
		return err
	})
	if !s.timestamps.apply(int64(at), edits...) {
		s.abort("a transaction got the timestamp %d, which is not after that of the previous one", at)
	}
}

// scan reads and counts keys of the range keyspace, at the present or at an earlier timestamp. Any
// replica may serve the latter.
func (s *soak) scan(ctx context.Context, r *rand.Rand) {
	keys := oneOf(r, hot, ordinary, ordinary.part(r, 1000))
	limit, reverse, keysOnly := oneOf(r, 0, 10, 1+r.IntN(500)), r.IntN(4) == 0, r.IntN(4) == 0
	oldest, newest := s.timestamps.bounds()
	at := oneOf(r, 0, 0, newest, oldest+int64(r.Float64()*float64(newest-oldest)))
	bound, kind, options := client.Strong(), "scan", []client.ScanOption{}
	if at != 0 {
		bound, kind = client.At(client.Timestamp(at)), "scan at a timestamp"
	}
	if limit > 0 {
		options = append(options, client.Limit(limit))
	}
	if reverse {
		options = append(options, client.Reverse())
	}
	if keysOnly {
		options = append(options, client.KeysOnly())
	}
	var got []row
	var count int64
	err := s.db.View(ctx, func(ctx context.Context, view *client.Snapshot) (err error) {
		got = nil
		for p, err := range view.Scan(ctx, clientRange(keys), options...) {
			if err != nil {
				return err
			}
			got = append(got, row{key: numberOf(p.Key), value: string(p.Value), modified: int64(p.Version)})
		}
		at = int64(view.Timestamp())
		count, err = s.db.Count(ctx, clientRange(keys), client.WithBound(client.At(view.Timestamp())))
		return err
	}, client.WithSnapshotBound(bound))
	what := fmt.Sprintf("%s of %v at %d, limit %d, reverse %t", kind, keys, at, limit, reverse)
	expired := at != 0 && time.Since(time.UnixMilli(kv.Timestamp(at).UnixMillis())) > retention-kv.TimeErrorMax
	if expired && kv.KindOf(err) == kv.TooOld {
		s.saw("collected timestamp")
	} else if err != nil && !transient(err) {
		s.finding("wrong error", "%s: %v", what, err)
	}
	if err != nil || !s.timestamps.await(ctx, at) {
		return
	}
	want := s.timestamps.rows(keys, at)
	if kind == "scan" && at < newest && len(s.timestamps.changes(keys, at, newest)) > 0 {
		s.finding("stale timestamp", "%s: it lacks writes up to %d, which were acknowledged before", what, newest)
	}
	if count != int64(len(want)) {
		s.finding("wrong count at a timestamp", "%s: the count is %d, want %d", what, count, len(want))
	}
	for i := range want {
		want[i].created, want[i].version = 0, 0
	}
	if d := difference(got, shape(want, limit, reverse, keysOnly)); d != "" {
		s.finding("wrong scan", "%s: %s", what, d)
	}
	if count > 0 {
		s.saw(kind)
	}
}
