package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/tuple"
)

// The sizes of the rows about deleted data, at -scale 1.
const (
	deletedObjects = 50_000
	garbageBytes   = 200_000_000
	queueItems     = 1_000_000
)

// inParallel calls do for 0..n-1 from a few goroutines, until the first error.
func inParallel(ctx context.Context, n, workers int, do func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var group sync.WaitGroup
	for w := range workers {
		group.Go(func() {
			for i := w; i < n && ctx.Err() == nil; i += workers {
				if err := do(ctx, i); err != nil {
					cancel(err)
				}
			}
		})
	}
	group.Wait()
	return context.Cause(ctx)
}

// apply commits independent operations in batches.
func (t *etcdPool) apply(ctx context.Context, ops []clientv3.Op) error {
	batches := slices.Collect(slices.Chunk(ops, fillOpsMax))
	return inParallel(ctx, len(batches), fillWorkers, func(ctx context.Context, i int) error {
		_, err := t.one().client.Txn(ctx).Then(batches[i]...).Commit()
		return err
	})
}

// measureDelete compares the longest delay of an unrelated watch around one large delete.
func measureDelete(ctx context.Context, s settings) (boundsResult, error) {
	r := boundsResult{row: rowDelete}
	longest := map[string]float64{"etcd": math.NaN()}
	for _, side := range s.sides {
		delays, took, err := delaysAroundDelete(ctx, s, side)
		if err != nil {
			return r, fmt.Errorf("%s: %w", side, err)
		}
		longest[side] = slices.Max(delays)
		seen := slices.DeleteFunc(slices.Clone(delays), func(ms float64) bool { return math.IsInf(ms, 1) })
		r.notes = append(r.notes, fmt.Sprintf("%s deletes in %s ms, and %d of %d puts produced an event", side, format(took.Seconds()*1e3), len(seen), len(delays)))
	}
	r.ratios = append(r.ratios, compareLatencies(figureWatch, longest["kvd"], longest["etcd"]))
	return r, nil
}

// delaysAroundDelete returns the times in ms from puts to their events at a follower. The puts
// begin with the delete, and go on until after its response.
func delaysAroundDelete(ctx context.Context, s settings, side string) (delays []float64, took time.Duration, err error) {
	const after, grace = 3 * time.Second, 20 * time.Second
	c, err := startBounds(ctx, s, side)
	if err != nil {
		return nil, 0, err
	}
	defer c.close()
	g := newGuard(ctx)
	g.watch(memoryShare(nodes+1), c.processes().processes...)
	defer func() { err = cmp.Or(g.stop(), err) }()
	ctx = g.ctx
	objects := scaled(deletedObjects, s.scale)
	if err := c.pool.fill(ctx, 0, objects, objectBytes); err != nil {
		return nil, 0, err
	}
	follower, err := c.follower(ctx)
	if err != nil {
		return nil, 0, err
	}
	writeBack()
	pause(ctx, s.rest)

	etcdClient := c.pool.clients[follower]
	var waiting sync.Map // the value of a put -> a channel that its event closes
	events := etcdClient.Watch(ctx, smallKey, clientv3.WithCreatedNotify())
	<-events
	g.group.Go(func() {
		for r := range events {
			for _, e := range r.Events {
				if seen, ok := waiting.LoadAndDelete(string(e.Kv.Value)); ok {
					close(seen.(chan struct{}))
				}
			}
		}
	})
	running, finish := context.WithCancelCause(ctx)
	defer finish(nil)
	g.group.Go(func() {
		opCtx, cancel := context.WithTimeout(ctx, recoverMax)
		defer cancel()
		began := time.Now()
		r, err := etcdClient.Delete(opCtx, objectPrefix, clientv3.WithPrefix())
		if took = time.Since(began); err == nil && r.Deleted != int64(objects) {
			err = fmt.Errorf("%d of %d keys were deleted", r.Deleted, objects)
		}
		pause(ctx, after)
		finish(err)
	})
	delays = sendSteadily(ctx, grace, func() bool { return running.Err() == nil }, func(ctx context.Context, n int) error {
		seen := make(chan struct{})
		waiting.Store(strconv.Itoa(n), seen)
		if _, err := etcdClient.Put(ctx, smallKey, strconv.Itoa(n)); err != nil {
			return err
		}
		select {
		case <-seen:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})[0]
	if err := context.Cause(running); ctx.Err() != nil || !errors.Is(err, context.Canceled) {
		return nil, 0, err
	}
	return delays, took, nil
}

// measureGarbage turns nine of every ten keys into garbage, calls idle, and follows the size of the
// largest engine. Half of the bytes are in values that the engine keeps in separate files.
func measureGarbage(ctx context.Context, s settings, idle func()) (boundsResult, error) {
	const wait, steady, group = 5 * time.Minute, 10 * time.Second, 10
	const reclaimed = 1.3 // at this multiple of the live data, a steady size ends the wait early
	r := boundsResult{row: rowGarbage}
	c, err := startBounds(ctx, s, "kvd")
	if err != nil {
		return r, err
	}
	defer c.close()
	var deletes []clientv3.Op
	live, first := 0, 0
	for _, bytes := range []int{objectBytes / 10, objectBytes} {
		end := first + group*scaled(garbageBytes/2/bytes/group, s.scale)
		if err := c.pool.fill(ctx, first, end, bytes); err != nil {
			return r, err
		}
		for ; first < end; first += group {
			deletes = append(deletes, clientv3.OpDelete(objectKey(first+1), clientv3.WithRange(objectKey(first+group))))
			live += len(objectKey(first)) + bytes
		}
	}
	if err := c.pool.apply(ctx, deletes); err != nil {
		return r, err
	}
	if err := c.pool.prepare(ctx); err != nil {
		return r, err
	}
	idle()
	began, size, changed := time.Now(), int64(0), time.Now()
	for ; time.Since(began) < wait && ctx.Err() == nil; pause(ctx, time.Second) {
		now, err := c.largestEngine()
		if err != nil {
			return r, err
		}
		if math.Abs(float64(now-size)) > float64(size)/100 {
			size, changed = now, time.Now()
		}
		if float64(size) <= reclaimed*float64(live) && time.Since(changed) >= steady {
			break
		}
	}
	r.ratios = append(r.ratios, boundsRatio{
		figure: figureSpace, value: float64(size) / float64(live),
		detail: fmt.Sprintf("%s against %s MB, steady after %.0f s", format(float64(size)/1e6), format(float64(live)/1e6), changed.Sub(began).Seconds()),
	})
	return r, c.processes().checkAlive()
}

// largestEngine returns the most bytes that the engine of any node has on disk.
func (c *boundsCluster) largestEngine() (largest int64, err error) {
	for _, p := range c.processes().processes {
		files, err := os.ReadDir(filepath.Join(c.dir, p.name, "state"))
		if err != nil {
			return 0, err
		}
		var sum int64
		for _, f := range files {
			if info, err := f.Info(); err == nil { // else the engine has just removed it
				sum += info.Size()
			}
		}
		largest = max(largest, sum)
	}
	return largest, nil
}

// measureQueue compares takes from a queue through which many items have passed with takes from a
// new one, in turns. A take is that of Example_queue in package client.
func measureQueue(ctx context.Context, s settings) (boundsResult, error) {
	const takes, takesMin, batch, workers = 300, 5, 5000, 4
	r := boundsResult{row: rowQueue}
	cluster, err := startBounds(ctx, s, "kvd")
	if err != nil {
		return r, err
	}
	defer cluster.close()
	c, used, fresh := cluster.kvd().client, tuple.Sub("used"), tuple.Sub("new")
	each := func(ctx context.Context, queue tuple.Subspace, from, to int, write func(tx *client.Tx, key []byte)) error {
		_, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			for place := from; place < to; place++ {
				write(tx, queue.Pack(tuple.Tuple{int64(place)}))
			}
			return nil
		})
		return err
	}
	push := func(tx *client.Tx, key []byte) { tx.Put(key, []byte("job")) }
	passed := scaled(queueItems, s.scale)
	err = inParallel(ctx, (passed+batch-1)/batch, workers, func(ctx context.Context, i int) error {
		from, to := i*batch, min((i+1)*batch, passed)
		return cmp.Or(each(ctx, used, from, to, push), each(ctx, used, from, to, (*client.Tx).Delete))
	})
	if err = cmp.Or(err, each(ctx, used, passed, passed+takes, push), each(ctx, fresh, 0, takes, push)); err != nil {
		return r, err
	}
	writeBack()
	pause(ctx, s.rest)
	var took [2][]float64
	for n, began := 0, time.Now(); n < takes && (n < takesMin || time.Since(began).Seconds() < s.seconds); n++ {
		for i, queue := range []tuple.Subspace{used, fresh} {
			start := time.Now()
			if err := takeFirst(ctx, c, queue); err != nil {
				return r, err
			}
			took[i] = append(took[i], time.Since(start).Seconds()*1e3)
		}
	}
	r.ratios = append(r.ratios, compareLatencies(figureTake, median(took[0]), median(took[1])))
	r.notes = append(r.notes, fmt.Sprintf("the first of %d takes took %s ms", len(took[0]), format(took[0][0])))
	return r, nil
}

func takeFirst(ctx context.Context, c *client.Client, queue tuple.Subspace) error {
	ctx, cancel := context.WithTimeout(ctx, requestDeadline)
	defer cancel()
	_, err := c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
		for p, err := range tx.Scan(ctx, queue.Range(), client.Limit(1)) {
			if err == nil {
				tx.Delete(p.Key)
			}
			return err
		}
		return errors.New("the queue is empty before all items were taken")
	})
	return err
}
