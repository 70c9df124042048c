package main

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/internal/load/machine"
)

// workLarge is work for large data. It first reads the servers' files, because a virtual machine evicts
// idle pages, and then notes what the servers have read from the disk all the same. If the point compares
// wholeCPUMicros, it also waits for the background work that the round leaves behind.
func (d *benchmark) workLarge(ctx context.Context, p point, c contender, t load.Target, o load.Options) (*load.Result, figures, error) {
	servers := d.side(c.cluster()).processes()
	if p.memory == 0 {
		if err := d.cacheFiles(servers); err != nil {
			return nil, figures{}, err
		}
	}
	before := d.deviceRead()
	r, f, err := d.work(ctx, p, c, t, o)
	if err != nil || r.Total.Ops == 0 {
		return r, f, err
	}
	// The disk's counter and the work that is left include the warm-up.
	ops := float64(r.Total.Ops) * float64(o.Duration+max(o.Warmup, 0)) / float64(o.Duration)
	f[deviceReadBytes] = (d.deviceRead() - before) / ops
	if slices.ContainsFunc(p.comparisons, func(v comparison) bool { return v.metric == wholeCPUMicros }) {
		left, err := awaitSettled(ctx, servers)
		if err != nil {
			return r, f, err
		}
		f[wholeCPUMicros] = f[serverCPUMicros] + float64(left/time.Microsecond)/ops
	}
	return r, f, nil
}

// cacheFiles reads the files of running servers into the page cache.
func (d *benchmark) cacheFiles(servers *cluster) error {
	for _, p := range servers.processes {
		err := filepath.WalkDir(filepath.Join(d.dir, p.name), func(path string, e fs.DirEntry, err error) error {
			if err == nil && e.Name() == "pg_wal" { // nothing reads it, and it would displace the tables
				return fs.SkipDir
			}
			if err == nil && e.Type().IsRegular() {
				err = readFile(path)
			}
			if errors.Is(err, fs.ErrNotExist) { // the server has removed it meanwhile
				return nil
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func readFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, f)
	return errors.Join(err, f.Close())
}

// deviceRead returns the bytes that have been read from the servers' disk, or NaN if they are unknown.
func (d *benchmark) deviceRead() float64 {
	read, err := machine.DiskRead(machine.DiskPath(d.dir))
	if err != nil {
		return math.NaN()
	}
	return float64(read)
}
