package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/internal/load"
)

// fakePlace is a target whose scans take a millisecond and return a fixed number of rows. It
// supports stale reads.
type fakePlace struct {
	load.Target
	rows int
	err  error
	age  time.Duration
}

func (p *fakePlace) Scan(_ context.Context, _, _ []byte, limit int) ([]load.Record, error) {
	time.Sleep(time.Millisecond)
	return make([]load.Record, min(limit, p.rows)), p.err
}

func (p *fakePlace) scanAll(context.Context) (int, error) {
	time.Sleep(time.Millisecond)
	return p.rows, p.err
}

func (p *fakePlace) staleBy(d time.Duration) load.Target { return &fakePlace{age: d} }

// An incomplete scan counts as failed, even if it returns no error.
func TestScanners(t *testing.T) {
	for _, c := range []struct {
		name          string
		of            contender
		place         *fakePlace
		works, failed bool
	}{
		{"ranges", contender{scanners: 2}, &fakePlace{rows: 500}, true, false},
		{"ranges that are short", contender{scanners: 1}, &fakePlace{rows: 499}, false, true},
		{"snapshots, with other keys beside", contender{snapshots: 1}, &fakePlace{rows: 500 + settleKeys}, true, false},
		{"snapshots that are short", contender{snapshots: 1}, &fakePlace{rows: 499}, false, true},
		{"snapshots that fail", contender{snapshots: 1}, &fakePlace{rows: 500, err: errors.New("gone")}, false, true},
		{"nothing", contender{}, &fakePlace{}, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, err := startScanners(t.Context(), c.place, c.of, 500)
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			perSecond, failed := s.stop(), s.failed.Load()
			if (perSecond > 0) != c.works || (failed > 0) != c.failed || (s.message != "") != c.failed {
				t.Errorf("%s: %v scans a second, %d failed: %s", c.name, perSecond, failed, s.message)
			}
		})
	}
	if _, err := startScanners(t.Context(), &etcdTarget{}, contender{label: "x", side: "etcd", snapshots: 1}, 1); err == nil || !strings.Contains(err.Error(), "etcd") {
		t.Errorf("%v; want an error that names etcd", err)
	}
}

// Stale reads start only once the loaded keys are older than the staleness.
func TestStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := contender{side: "kvd", space: spaceHash8, stale: 5 * time.Second}
		d := &benchmark{loaded: map[string]time.Time{c.place(): time.Now()}}
		began := time.Now()
		got, err := d.stale(t.Context(), c, &fakePlace{})
		if p, ok := got.(*fakePlace); err != nil || !ok || p.age != c.stale || time.Since(began) != c.stale+staleMargin {
			t.Errorf("%+v, %v, after %v", got, err, time.Since(began))
		}
		began = time.Now()
		if _, err := d.stale(t.Context(), c, &fakePlace{}); err != nil || time.Since(began) != 0 {
			t.Errorf("%v, after %v more; the keys were already old enough", err, time.Since(began))
		}
	})
	if _, err := (&benchmark{}).stale(t.Context(), contender{side: "x"}, newErrorRecorder(nil)); err == nil {
		t.Error("a target without stale reads is accepted")
	}
}
