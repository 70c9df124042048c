package embedded

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// runAt opens a target at a later time, which a time service confirms. It calls run, and closes the
// target at once.
func runAt(t *testing.T, target string, ahead time.Duration, run func(*client.Client) error) {
	t.Helper()
	clockSynchronized = func() bool { return true }
	defer func() { clockSynchronized = nil }()
	runUnconfirmed(t, target, ahead, run)
}

// runUnconfirmed is like runAt, with a clock that may be wrong.
func runUnconfirmed(t *testing.T, target string, ahead time.Duration, run func(*client.Client) error) {
	t.Helper()
	wallClock = func() time.Time { return time.Now().Add(ahead) }
	defer func() { wallClock = time.Now }()
	db, err := Open(t.Context(), target)
	if err == nil {
		err = errors.Join(run(db), db.Close())
	}
	if err != nil {
		t.Fatalf("the run after %v: %v", ahead, err)
	}
}

func TestShortRunsExpireAndCollect(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	runAt(t, dir, 0, func(db *client.Client) (err error) {
		for i := 0; i < 20 && err == nil; i++ {
			_, err = db.Put(ctx, []byte("session"), nil, client.WithTTL(time.Hour))
		}
		return err
	})
	for _, ahead := range []time.Duration{30 * time.Minute, 2 * time.Hour, 4 * time.Hour} {
		runAt(t, dir, ahead, func(db *client.Client) error {
			if _, err := db.Get(ctx, []byte("session")); errors.Is(err, client.ErrNotFound) != (ahead > time.Hour) {
				return fmt.Errorf("a key with a TTL of an hour: %v", err)
			}
			return nil
		})
	}
	e, err := mvcc.Open(mvcc.Options{Dir: filepath.Join(dir, "state")})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	if m, err := e.Measure(kv.Keyspace{ID: 1}.Span(), 0); err != nil || m.Examined != 0 {
		t.Errorf("two hours after the key has expired, the store has %+v, %v", m, err)
	}
}

// TestShortRunsInDoubt shows rule T15: one run with a wrong clock ends no TTL and no lease, and a later
// run accepts the time of the run before it.
func TestShortRunsInDoubt(t *testing.T) {
	const year = 365 * 24 * time.Hour
	ctx, dir := t.Context(), t.TempDir()
	expect := func(want kv.Kind, leases int) func(*client.Client) error {
		return func(db *client.Client) error {
			if all, err := db.Leases(ctx); err != nil || len(all) != leases {
				return fmt.Errorf("the leases are %v, want %d: %v", all, leases, err)
			}
			limit := time.Minute
			if want == kv.Unavailable {
				limit = 2 * time.Second
			}
			reading, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			_, err := db.Get(reading, []byte("session"))
			got := kv.KindOf(err)
			if errors.Is(err, client.ErrNotFound) {
				got = kv.NotFound
			}
			if got != want {
				return fmt.Errorf("a read returns the error %v, want the kind %v", err, want)
			}
			return nil
		}
	}
	runUnconfirmed(t, dir, 0, func(db *client.Client) error {
		l, err := db.GrantLease(ctx, time.Hour)
		if err == nil {
			l.Detach()
			_, err = db.Put(ctx, []byte("session"), nil, client.WithTTL(time.Hour))
		}
		return err
	})
	runUnconfirmed(t, dir, year, expect(kv.Unavailable, 1))
	runUnconfirmed(t, dir, 0, expect(0, 1))
	runUnconfirmed(t, dir, year, expect(kv.Unavailable, 1))
	runUnconfirmed(t, dir, year+time.Hour, expect(kv.NotFound, 0))
}

// A counter with a fixed window keeps its end through daily runs that are all in doubt.
func TestKeptTTLOfShortRuns(t *testing.T) {
	const day, window = 24 * time.Hour, 7 * 24 * time.Hour
	ctx, dir, key, began := t.Context(), t.TempDir(), []byte("counter"), time.Now()
	for run := range 5 {
		runUnconfirmed(t, dir, time.Duration(run)*day, func(db *client.Client) error {
			if _, _, err := db.Add(ctx, key, 1, client.KeepTTL(), client.WithTTL(window)); err != nil {
				return err
			}
			end, _, err := db.ExpiresAt(ctx, key)
			if off := end.Sub(began.Add(window)); err == nil && off.Abs() > time.Hour {
				return fmt.Errorf("the end has moved by %v", off)
			}
			return err
		})
	}
}

// TestLeasesOfEarlierRuns shows rule R13a.
func TestLeasesOfEarlierRuns(t *testing.T) {
	for name, c := range map[string]struct {
		options string // of the second run
		adopt   bool
		want    int
	}{"dead": {}, "renewed": {adopt: true, want: 1}, "a run with a port": {options: "?listen=127.0.0.1:0", want: 1}} {
		ctx, dir, id := t.Context(), t.TempDir(), client.LeaseID(0)
		leave := func(l *client.Lease, err error) error {
			if err == nil {
				id = l.ID()
				l.Detach()
			}
			return err
		}
		count := func(db *client.Client, want int) error {
			if all, err := db.Leases(ctx); err != nil || len(all) != want {
				return fmt.Errorf("%s: the leases are %v, want %d: %v", name, all, want, err)
			}
			return nil
		}
		runAt(t, dir, 0, func(db *client.Client) error { return leave(db.GrantLease(ctx, time.Hour)) })
		runAt(t, dir+c.options, 50*time.Minute, func(db *client.Client) error {
			if c.adopt {
				return leave(db.KeepAlive(ctx, id))
			}
			return count(db, 1)
		})
		interrupted, cancel := context.WithCancel(ctx)
		cancel()
		if _, err := Open(interrupted, dir); err == nil {
			t.Fatal("Open has ignored its context")
		}
		files, _ := filepath.Glob(filepath.Join(dir, "log", "*"))
		if err := os.Chtimes(files[0], time.Time{}, time.Now().Add(50*time.Minute)); err != nil {
			t.Fatal(err)
		}
		runAt(t, dir, 70*time.Minute, func(db *client.Client) error { return count(db, c.want) })
	}
}
