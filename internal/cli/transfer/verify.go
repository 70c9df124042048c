package transfer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// Reader is what Verify compares the items with. A missing key is client.ErrNotFound.
type Reader interface {
	Get(ctx context.Context, key []byte) (client.Pair, error)
	LifetimeAt(ctx context.Context, key []byte, at kv.Timestamp) (kv.Remaining, error)
}

// Verify compares all items with their stored values, and the lifetimes if the source states
// them. If several items have the same key, only the last one must match.
// A mismatch is returned as a *Difference.
func Verify(ctx context.Context, rd Reader, items iter.Seq2[Item, error], o Options) (Summary, error) {
	r, seen := newRunner(o), newRepeats(repeatsTrackedMax)
	sum, err := r.run(ctx, items, handler{one: func(ctx context.Context, j *job) error {
		if o.Repeats {
			seen.add(j.item.Key, j.value)
		}
		err := r.compare(ctx, rd, &j.item, j.value)
		var d *Difference
		switch {
		case err == nil:
			r.meter.success(len(j.value))
			r.suspects.clear(j.item.Key)
		case o.Repeats && errors.As(err, &d):
			return r.suspects.add(j.index, d)
		}
		return err
	}})
	sum.Replaced = seen.found
	return sum, err
}

// Difference describes a key whose stored value does not match the source.
type Difference struct {
	Key     []byte
	Missing bool
	At      int // offset of the first differing byte
	Want    int // length in the source
	Got     int // length in the store
	// These are set only if the values are equal. A zero time means that the key has no TTL.
	WantEnd, GotEnd time.Time
	Leased          bool // in the store; no source has leases
}

func (d *Difference) Error() string {
	switch {
	case d.Missing:
		return fmt.Sprintf("%s is missing in the store", literal.FormatKey(d.Key))
	case d.Leased:
		return fmt.Sprintf("%s has a lease in the store, but none in the source; --without-expiry compares only the values",
			literal.FormatKey(d.Key))
	case d.WantEnd.IsZero() && !d.GotEnd.IsZero():
		return fmt.Sprintf("%s expires at %s in the store, but never in the source; --without-expiry compares only the values",
			literal.FormatKey(d.Key), d.GotEnd.UTC().Format(time.RFC3339))
	case !d.WantEnd.IsZero():
		stored := "never"
		if !d.GotEnd.IsZero() {
			stored = "at " + d.GotEnd.UTC().Format(time.RFC3339)
		}
		return fmt.Sprintf("%s expires at %s in the source, but %s in the store",
			literal.FormatKey(d.Key), d.WantEnd.UTC().Format(time.RFC3339), stored)
	}
	return fmt.Sprintf("%s differs from byte %d on (%d bytes in the source, %d in the store)", literal.FormatKey(d.Key), d.At, d.Want, d.Got)
}

// suspects holds the keys whose stored value differs from their latest item so far. A later item
// with the same key may still match, so a difference is confirmed only at the end of the source.
type suspects struct {
	mu    sync.Mutex
	all   map[string]suspect
	bytes int // approximate memory use
}

type suspect struct {
	index int
	why   *Difference
}

const (
	suspectsBytesMax = 64 << 20
	suspectBytes     = 200 // overhead per suspect, besides two copies of its key
)

func (s *suspects) add(index int, d *Difference) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.all[string(d.Key)]; !known {
		s.bytes += suspectBytes + 2*len(d.Key)
	}
	if s.bytes > suspectsBytesMax {
		return fmt.Errorf("%w; %d earlier keys also differ, so verification stopped without checking whether later rows replace their values", d, len(s.all))
	}
	s.all[string(d.Key)] = suspect{index, d}
	return nil
}

// clear forgets a difference recorded for an earlier item with this key.
func (s *suspects) clear(key []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.all[string(key)]; known {
		s.bytes -= suspectBytes + 2*len(key)
		delete(s.all, string(key))
	}
}

// reportSuspect reports the first remaining suspect as the run's error, after the whole source has
// been compared.
func (r *runner) reportSuspect() {
	if r.firstErr != nil {
		return
	}
	for _, s := range r.suspects.all {
		r.fail(s.index, s.why)
	}
}

// endErrorMax is how far a stored expiry time may be from the source's. An import sends the time that is
// left by its own clock, which starts to run at the commit.
const endErrorMax = time.Minute

func (r *runner) compare(ctx context.Context, rd Reader, item *Item, want []byte) error {
	key := item.Key
	p := retries{until: time.Now().Add(r.options.RetryFor)}
	for {
		var got client.Pair
		var life *kv.Remaining
		err := r.attempt(ctx, func(ctx context.Context) (err error) {
			if got, err = rd.Get(ctx, key); err == nil {
				life, err = r.lifetime(ctx, rd, item, got.Version)
			}
			return err
		})
		switch {
		case err == nil && !bytes.Equal(got.Value, want):
			return &Difference{Key: key, At: firstDifference(got.Value, want), Want: len(want), Got: len(got.Value)}
		case err == nil:
			return compareLifetime(item, life)
		case errors.Is(err, client.ErrNotFound):
			return &Difference{Key: key, Missing: true}
		case !retryable(err) || !r.wait(ctx, &p):
			return named(key, err)
		}
	}
}

// lifetime returns the lifetime of a stored item. It returns nil if that is not to be compared.
func (r *runner) lifetime(ctx context.Context, rd Reader, item *Item, version kv.Timestamp) (*kv.Remaining, error) {
	switch {
	case !item.Timed:
		return nil, nil
	case r.options.Permanent != nil && r.options.Permanent(item.Key, version):
		return &kv.Remaining{}, nil
	}
	life, err := rd.LifetimeAt(ctx, item.Key, 0)
	return &life, err
}

func compareLifetime(item *Item, life *kv.Remaining) error {
	if life == nil {
		return nil
	}
	d := &Difference{Key: item.Key, WantEnd: item.Expires, Leased: life.Lease != 0}
	if life.End != 0 {
		d.GotEnd = time.UnixMilli(life.End.UnixMillis())
	}
	// If only one of the times is zero, their difference is far beyond the tolerance.
	if d.Leased || d.GotEnd.Sub(d.WantEnd).Abs() > endErrorMax {
		return d
	}
	return nil
}

func firstDifference(a, b []byte) int {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return i
		}
	}
	return min(len(a), len(b))
}
