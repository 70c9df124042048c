package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/kv"
)

const (
	bulkValueBytes = 200     // size of the values in the group large
	smallDataKeys  = 100_000 // the data with which large data is compared
	littleMemory   = 512 << 20
)

// largePoints returns the points for data that needs partitions. kvd gets a range keyspace without split
// keys, as a new user would. PostgreSQL's commits wait for one of two standbys.
func largePoints() (all []point) {
	add := func(name, workload, text string, workers int) *point {
		text = fmt.Sprintf("%s, %d workers", text, workers)
		all = append(all, point{
			group: groupLarge, name: "large-" + name, title: text + ", 200 B; PostgreSQL with two standbys", workload: workload, workers: workers, valueBytes: bulkValueBytes,
			contenders: []contender{
				postgres,
				{label: "kvd", side: "kvd", space: spaceRange, variant: variantLarge},
			},
			comparisons: []comparison{{text: text, metric: opsPerSecond, of: 1}},
		})
		return &all[len(all)-1]
	}
	p := add("get", "get", "uniform gets/s", 64)
	p.contenders = append(p.contenders, contender{label: "kvd, few keys", side: "kvd", space: spaceRange, variant: variantSmall})
	p.comparisons = append(p.comparisons, comparison{text: "the same against kvd with 100,000 keys", metric: opsPerSecond, of: 1, to: 2})
	add("absent", "get", "gets/s of absent keys", 64).absent = true
	p = add("scan", "scan", "scans/s of 100 keys", 16)
	p.comparisons = append(p.comparisons, comparison{text: "bytes that all servers read from disk for a scan", metric: deviceReadBytes, of: 1})
	for _, letter := range "cbdeaf" { // the fewest writes first, so that their compactions disturb the fewest rounds
		add(fmt.Sprintf("ycsb-%c", letter), fmt.Sprintf("ycsb-%c", letter), fmt.Sprintf("YCSB %c operations/s", letter-'a'+'A'), 64)
	}
	p = add("tx", "tx", "transfers/s between uniform keys", 64)
	p.comparisons = append(p.comparisons,
		comparison{text: "server CPU in µs for a transfer, until idle", metric: wholeCPUMicros, of: 1},
		comparison{text: "bytes that all servers read from disk for a transfer", metric: deviceReadBytes, of: 1},
		comparison{text: "bytes that all servers write to disk for a transfer", metric: deviceBytes, of: 1})
	add("limited", "get", "uniform gets/s with 512 MiB for each server", 64).memory = littleMemory // last, because the limit stays
	return all
}

// keysOf returns the number of keys that a contender's keyspace holds.
func (s settings) keysOf(c contender) int {
	if c.variant == variantSmall {
		return min(s.keys, smallDataKeys)
	}
	return s.keys
}

// absentTarget turns each get into one for an absent key between two records.
type absentTarget struct{ load.Target }

// Get implements load.Target. The workload counts a missing key as an error, so Get reports the expected
// absence as a valid record.
func (t absentTarget) Get(ctx context.Context, key []byte) (load.Record, error) {
	absent := append(slices.Clip(key), '-')
	switch _, err := t.Target.Get(ctx, absent); {
	case err == nil:
		return load.Record{}, kv.Errorf(kv.Corruption, "%q was found, but never written", absent)
	case !errors.Is(err, load.ErrNotFound):
		return load.Record{}, err
	}
	return load.Record{Key: key, Value: load.AppendValue(nil, key, load.Stamp{Sequence: 1}, load.ValueBytesMin), Version: 1}, nil
}
