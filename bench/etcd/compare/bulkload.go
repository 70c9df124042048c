package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/internal/load/machine"
	"github.com/kvd-db/kvd/internal/load/ycsb"
)

// bulkLoader is a side that can load millions of records, in the way that its users would.
type bulkLoader interface {
	side
	bulkLoad(ctx context.Context, space string, records int) error
	// tidy does what the system's manual recommends after a load.
	tidy(ctx context.Context) error
	// connect starts the servers and a client.
	connect(ctx context.Context) error
}

const (
	bulkWorkers = 8
	bulkRows    = 1000 // per commit
	// A cluster has settled once it uses a tenth of a CPU for settledFor, which outlasts the pauses between
	// compactions and between passes.
	settledFor = 10 * time.Second
	settledMax = 15 * time.Minute
)

// record returns a key and its value in the format of package load.
func record(i int) (key, value []byte) {
	key = ycsb.AppendKey(nil, uint64(i), ycsb.Ordered)
	return key, load.AppendValue(nil, key, load.Stamp{Sequence: uint64(i) + 1}, bulkValueBytes)
}

var loadCostNames = []string{
	"Rows loaded per second", "Server CPU in µs for a loaded row, until idle",
	"MiB on one server after the load, with its log", "Bytes that a server writes to disk for each loaded byte",
}

// loadLarge loads the records, waits for the background work that follows, and records the costs.
func (d *benchmark) loadLarge(ctx context.Context, s bulkLoader, c contender) error {
	keys, before, began := d.keysOf(c), d.deviceWritten(), time.Now()
	var took time.Duration
	loading, err := cpuDuring(s.processes(), func() error {
		if err := s.bulkLoad(ctx, c.space, keys); err != nil {
			return fmt.Errorf("%s: loading %d keys: %w", c.side, keys, err)
		}
		took = time.Since(began)
		return s.tidy(ctx)
	})
	if err != nil {
		return err
	}
	left, err := awaitSettled(ctx, s.processes())
	if err != nil {
		return err
	}
	cpu := float64((loading+left)/time.Microsecond) / float64(keys)
	size, err := fileBytes(filepath.Join(d.dir, s.processes().processes[0].name))
	key, value := record(0)
	rate, amplification := float64(keys)/took.Seconds(), (d.deviceWritten()-before)/nodes/float64(keys*(len(key)+len(value)))
	if d.loadCosts != nil {
		d.loadCosts[c.variant] = []float64{rate, cpu, float64(size >> 20), amplification}
	}
	fmt.Fprintf(d.out, "  loaded %d keys into %s at %.0f per second; it settled %.0f s later; the servers used %.1f s of CPU, and %.1f s afterwards; one server has %d MiB, and wrote each byte %.2f times\n",
		keys, c.place(), rate, (time.Since(began) - took).Seconds(), loading.Seconds(), left.Seconds(), size>>20, amplification)
	return err
}

// deviceWritten returns the bytes that have been written to the servers' disk, or NaN if they are unknown.
func (d *benchmark) deviceWritten() float64 {
	writeBack()
	written, _, err := machine.DiskCounters(machine.DiskPath(d.dir))
	if err != nil {
		return math.NaN()
	}
	return float64(written)
}

// awaitSettled waits until a cluster's background work has ended, and returns its CPU time.
func awaitSettled(ctx context.Context, c *cluster) (sum time.Duration, _ error) {
	for began := time.Now(); time.Since(began) < settledMax; {
		used, err := cpuDuring(c, func() error { pause(ctx, settledFor); return ctx.Err() })
		sum += used
		if err != nil || used <= settledFor/10 {
			return sum, err
		}
	}
	return sum, fmt.Errorf("%s is still busy after %v without requests", c.side, settledMax)
}

// fileBytes returns the size of the files under the directory of a running server.
func fileBytes(dir string) (sum int64, _ error) {
	err := filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = e.Info()
		}
		if err == nil {
			sum += info.Size()
		} else if errors.Is(err, fs.ErrNotExist) { // the server has removed it meanwhile
			return nil
		}
		return err
	})
	return sum, err
}

func (s *kvdSide) bulkLoad(ctx context.Context, space string, records int) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var all sync.WaitGroup
	for range bulkWorkers {
		all.Go(func() {
			for end := int(next.Add(bulkRows)); end-bulkRows < records && ctx.Err() == nil; end = int(next.Add(bulkRows)) {
				if _, err := s.client.In(space).Update(ctx, func(_ context.Context, tx *client.Tx) error {
					for i := end - bulkRows; i < min(end, records); i++ {
						tx.Put(record(i))
					}
					return nil
				}); err != nil {
					cancel(err)
				}
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}

func (s *kvdSide) tidy(context.Context) error { return nil }

func (s *postgresSide) bulkLoad(ctx context.Context, _ string, records int) error {
	_, err := s.pool.CopyFrom(ctx, pgx.Identifier{"accounts"}, []string{"key", "value"}, pgx.CopyFromSlice(records, func(i int) ([]any, error) {
		key, value := record(i)
		return []any{key, value}, nil
	}))
	return err
}

func (s *postgresSide) tidy(ctx context.Context) error {
	for _, statement := range []string{"vacuum (freeze, analyze) accounts", "checkpoint"} {
		if _, err := s.pool.Exec(ctx, statement); err != nil {
			return fmt.Errorf("%s: %w", statement, err)
		}
	}
	for behind := 1; behind > 0; pause(ctx, 100*time.Millisecond) {
		const lagging = "select count(*) from pg_stat_replication where replay_lsn < pg_current_wal_flush_lsn()"
		if err := s.pool.QueryRow(ctx, lagging).Scan(&behind); err != nil {
			return err
		}
	}
	return nil
}
