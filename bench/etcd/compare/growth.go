package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/internal/load/ycsb"
)

// The sizes of the rows of -growth, at -scale 1.
const (
	growthSeconds = 3
	fewKeys       = 10_000
	manyKeys      = 1_000_000
	shortBytes    = 100
	oldEvents     = 50_000
	growthWriters = 64
	rowLists      = "lists"
)

// growthSide is one of the two clusters that a row compares.
type growthSide struct {
	name           string // "etcd" or "kvd"
	flags          string // kvd's own settings
	objects, bytes int
}

// growthRow measures the same figures on two clusters, and divides those of the second by those of
// the first.
type growthRow struct {
	name    string
	sides   [2]growthSide
	unit    string
	figures []boundsFigure
	measure func(g *growthCluster, ctx context.Context) ([]float64, error)
}

const (
	smallCaches = "--cache-bytes=16MiB --memtable-bytes=8MiB"
	smallMemory = "--memory-limit=512MiB"
)

var growthRows = []growthRow{
	{
		"count",
		[2]growthSide{{"kvd", "", fewKeys, shortBytes}, {"kvd", "", manyKeys, shortBytes}},
		"µs",
		[]boundsFigure{{text: "CPU of a repeated count"}},
		(*growthCluster).counts,
	},
	{
		"keys-only",
		[2]growthSide{{"kvd", smallCaches, 2 * fewKeys, shortBytes}, {"kvd", smallCaches, 2 * fewKeys, objectBytes}},
		"µs",
		[]boundsFigure{{text: "CPU per listed key"}},
		(*growthCluster).keysOnly,
	},
	{
		"catch-up",
		[2]growthSide{{"kvd", "", fewKeys, shortBytes}, {"kvd", "", manyKeys, shortBytes}},
		"µs",
		[]boundsFigure{
			{text: "CPU per old event"},
			{text: "CPU per old event with its previous value"},
		},
		(*growthCluster).catchUp,
	},
	{
		rowLists,
		[2]growthSide{{"etcd", "", 10 * fewKeys, 300}, {"kvd", "", 10 * fewKeys, 300}},
		"per second",
		[]boundsFigure{
			{text: "objects listed in pages of 10,000 beside 64 writers", throughput: true, againstEtcd: true},
			{text: "objects listed in a stream beside 64 writers", throughput: true, againstEtcd: true},
		},
		(*growthCluster).lists,
	},
	{
		"large",
		[2]growthSide{{"kvd", smallMemory, 2 * fewKeys, objectBytes}, {"kvd", smallMemory, 20 * fewKeys, objectBytes}},
		"per second",
		[]boundsFigure{
			{text: "gets within 512 MiB", throughput: true},
			{text: "guarded updates within 512 MiB", throughput: true},
		},
		(*growthCluster).getsAndUpdates,
	},
}

func growthRowNames() (names []string) {
	for _, r := range growthRows {
		names = append(names, r.name)
	}
	return names
}

// growth measures the selected rows. Filling a cluster takes longer than measuring it, so each
// cluster serves all rounds.
func (b *boundsRun) growth(ctx context.Context, s settings) {
	for _, row := range growthRows {
		if !s.measures(row.name) {
			continue
		}
		base, err := row.rounds(ctx, s, 0)
		var other [][]float64
		if err == nil {
			other, err = row.rounds(ctx, s, 1)
		}
		if err != nil {
			b.record(ctx, boundsResult{row: row.title(s.scale)}, err)
			continue
		}
		for round := range base {
			r := boundsResult{row: row.title(s.scale)}
			for i, t := range row.figures {
				x, to := other[round][i], base[round][i]
				r.ratios = append(r.ratios, boundsRatio{figure: t, value: ratio(x, to), detail: fmt.Sprintf("%s against %s %s", format(x), format(to), row.unit)})
			}
			b.record(ctx, r, nil)
		}
	}
}

// title names the row and the sizes of its data.
func (row growthRow) title(scale float64) string {
	describe := func(x growthSide) string {
		if x.name == "etcd" {
			return x.name
		}
		return describeObjects(scaled(x.objects, scale), x.bytes)
	}
	return fmt.Sprintf("%s: %s against %s", row.name, describe(row.sides[1]), describe(row.sides[0]))
}

// rounds returns the figures of each round on one side.
func (row growthRow) rounds(ctx context.Context, s settings, side int) (all [][]float64, err error) {
	x := row.sides[side]
	s.dir, s.kvdFlags = filepath.Join(s.dir, fmt.Sprint(row.name, ".", side)), x.flags+" "+s.kvdFlags
	s.variant = variantEtcd
	c, err := startBounds(ctx, s, x.name)
	if err != nil {
		return nil, err
	}
	defer c.close()
	g := &growthCluster{boundsCluster: c, objects: scaled(x.objects, s.scale), bytes: x.bytes, scale: s.scale, length: time.Duration(s.seconds * float64(time.Second))}
	if err := c.pool.fill(ctx, 0, g.objects, g.bytes); err != nil {
		return nil, err
	}
	for range s.rounds {
		if err := g.settle(ctx); err != nil {
			return nil, err
		}
		figures, err := row.measure(g, ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, figures)
	}
	return all, nil
}

// growthCluster is a cluster that holds the objects of one side of a row.
type growthCluster struct {
	*boundsCluster
	objects, bytes int
	scale          float64
	length         time.Duration // of one measurement
}

// settle waits, for up to a minute, until the servers use less than a tenth of a CPU. Their flushes
// and compactions would otherwise count toward the next measurement.
func (g *growthCluster) settle(ctx context.Context) error {
	const step, stepsMax = 500 * time.Millisecond, 120
	writeBack()
	for range stepsMax {
		used, err := cpuDuring(g.processes(), func() error { pause(ctx, step); return ctx.Err() })
		if err != nil || used < step/10 {
			return err
		}
	}
	return nil
}

// cpuPer calls do once to warm up, and then for g.length. Each call does the given number of units
// of work. It returns the servers' CPU time per unit in µs.
func (g *growthCluster) cpuPer(units int, do func() error) ([]float64, error) {
	if err := do(); err != nil {
		return nil, err
	}
	calls := 0
	used, err := cpuDuring(g.processes(), func() (err error) {
		for began := time.Now(); err == nil && time.Since(began) < g.length; calls++ {
			err = do()
		}
		return err
	})
	return []float64{float64(used.Microseconds()) / float64(calls*units)}, err
}

func objectKey(i int) string { return string(ycsb.AppendKey(nil, uint64(i), ycsb.Ordered)) }

func (g *growthCluster) checkObjects(what string, found int) error {
	if found != g.objects {
		return fmt.Errorf("%s has %d objects instead of %d", what, found, g.objects)
	}
	return nil
}

// counts creates a key before every tenth count.
func (g *growthCluster) counts(ctx context.Context) ([]float64, error) {
	const each = 10
	return g.cpuPer(each, func() error {
		err := g.pool.putObjects(ctx, g.objects, g.objects+1, g.bytes)
		g.objects++
		for i := 0; i < each && err == nil; i++ {
			var r *clientv3.GetResponse
			if r, err = g.pool.one().client.Get(ctx, objectPrefix, clientv3.WithPrefix(), clientv3.WithCountOnly()); err == nil {
				err = g.checkObjects("a count", int(r.Count))
			}
		}
		return err
	})
}

func (g *growthCluster) keysOnly(ctx context.Context) ([]float64, error) {
	return g.cpuPer(g.objects, func() error {
		r, err := g.pool.one().client.Get(ctx, objectPrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
		if err != nil {
			return err
		}
		return g.checkObjects("a list of keys", len(r.Kvs))
	})
}

// catchUp updates random objects, and then repeatedly watches those updates. Large later writes
// evict them from the memory of any node that was watching meanwhile.
func (g *growthCluster) catchUp(ctx context.Context) ([]float64, error) {
	c, value := g.pool.one().client, string(make([]byte, g.bytes))
	before, err := c.Get(ctx, smallKey)
	if err != nil {
		return nil, err
	}
	var updates []clientv3.Op
	for len(updates) < scaled(oldEvents, g.scale) {
		first, stride := rand.IntN(g.objects), max(g.objects/fillOpsMax, 1)
		for i := range fillOpsMax { // the keys of a transaction must differ
			updates = append(updates, clientv3.OpPut(objectKey(first%stride+i*stride), value))
		}
	}
	if err := g.pool.apply(ctx, updates); err != nil {
		return nil, err
	}
	const large, larges = 1 << 20, 70
	for range larges {
		if _, err := c.Put(ctx, smallKey, string(make([]byte, large))); err != nil {
			return nil, err
		}
	}
	if err := g.settle(ctx); err != nil {
		return nil, err
	}
	from := clientv3.WithRev(before.Header.Revision + 1)
	plain, err := g.cpuPerEvent(ctx, len(updates), clientv3.WithPrefix(), from)
	if err != nil {
		return nil, err
	}
	withPrevious, err := g.cpuPerEvent(ctx, len(updates), clientv3.WithPrefix(), from, clientv3.WithPrevKV())
	return append(plain, withPrevious...), err
}

// cpuPerEvent repeats a watch of the objects that delivers the given number of events.
func (g *growthCluster) cpuPerEvent(ctx context.Context, events int, options ...clientv3.OpOption) ([]float64, error) {
	return g.cpuPer(events, func() error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		seen := 0
		for r := range g.pool.one().client.Watch(ctx, objectPrefix, options...) {
			if seen += len(r.Events); seen == events || r.Err() != nil {
				return r.Err()
			}
		}
		return fmt.Errorf("a watch ended after %d of %d events", seen, events)
	})
}

// rate runs do in a closed loop on each of some workers for g.length, and returns the calls per
// second.
func (g *growthCluster) rate(ctx context.Context, workers int, do func(ctx context.Context) error) (float64, error) {
	began, calls := time.Now(), make([]int, workers)
	err := inParallel(ctx, workers, workers, func(ctx context.Context, w int) (err error) {
		for ; err == nil && time.Since(began) < g.length; calls[w]++ {
			err = do(ctx)
		}
		return err
	})
	sum := 0
	for _, n := range calls {
		sum += n
	}
	return float64(sum) / time.Since(began).Seconds(), err
}

// lists reads all objects in pages, and then in streams, while other keys are written.
func (g *growthCluster) lists(ctx context.Context) ([]float64, error) {
	writing, stop := context.WithCancel(ctx)
	stopped, value := make(chan error), make([]byte, shortBytes)
	go func() {
		stopped <- inParallel(ctx, growthWriters, growthWriters, func(ctx context.Context, _ int) (err error) {
			for err == nil && writing.Err() == nil {
				err = g.pool.Put(ctx, fmt.Append(nil, smallKey, rand.IntN(fewKeys)), value)
			}
			return err
		})
	}()
	paged, err := g.rate(ctx, 1, func(ctx context.Context) error { return g.pool.list(ctx, g.objects, fewKeys) })
	var streamed float64
	if err == nil {
		streamed, err = g.rate(ctx, 1, g.stream)
	}
	stop()
	if failed := <-stopped; err == nil {
		err = failed
	}
	return []float64{paged * float64(g.objects), streamed * float64(g.objects)}, err
}

func (g *growthCluster) stream(ctx context.Context) error {
	pages, err := g.pool.one().client.GetStream(ctx, objectPrefix, clientv3.WithPrefix())
	if err != nil {
		return err
	}
	found := 0
	for p := range pages {
		if err := p.Err(); err != nil {
			return err
		}
		found += len(p.Kvs)
	}
	return g.checkObjects("a stream", found)
}

// getsAndUpdates reads, and then updates, objects that are chosen uniformly.
func (g *growthCluster) getsAndUpdates(ctx context.Context) ([]float64, error) {
	guarded := &guardedTarget{etcdPool: g.pool}
	if err := guarded.prepare(ctx); err != nil {
		return nil, err
	}
	gets, err := g.rate(ctx, growthWriters, func(ctx context.Context) error {
		_, err := g.pool.Get(ctx, []byte(objectKey(rand.IntN(g.objects))))
		return err
	})
	if err != nil {
		return nil, err
	}
	value := make([]byte, g.bytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails
	updates, err := g.rate(ctx, growthWriters, func(ctx context.Context) error {
		return guarded.Put(ctx, []byte(objectKey(rand.IntN(g.objects))), value)
	})
	return []float64{gets, updates}, err
}
