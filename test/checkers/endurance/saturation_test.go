package endurance

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// Single puts are limited by the event loop, so it takes batches to outrun the storage engine.
const (
	batchWriters = 4
	batchRows    = 500
)

// TestSaturation checks that writers without any limit are slowed down instead of failed, and that they
// cannot keep a new node from getting its replicas. With ten million keys or more, it does so for the
// largest partitions of rule X20.
func TestSaturation(t *testing.T) {
	if *saturate == 0 {
		t.Skip("test/checkers/endurance/test.sh saturation runs this test")
	}
	r := start(t)
	r.fill()
	ctx, stop := context.WithTimeout(t.Context(), *saturate)
	defer r.workers.Wait()
	defer stop()
	var puts, rows atomic.Int64
	serials := make([]uint32, *keys)
	for w := range writers {
		r.repeat(ctx, "single puts", func(i int) error {
			puts.Add(1)
			return r.overwrite(serials, rand.IntN(*keys/writers)*writers+w, i%10 == 0)
		})
	}
	for w := range batchWriters {
		r.repeat(ctx, "batches", func(int) error {
			rows.Add(batchRows)
			return r.writeBatch(w)
		})
	}
	r.repeat(ctx, "sampling", func(i int) error {
		interval := *saturate / 30
		time.Sleep(interval)
		if err := r.takeSample(i); err != nil {
			return err
		}
		s := &r.samples[i]
		r.Logf("%5.0f puts/s with a p99 of %4.0f ms, %5.0f rows/s in batches; %2.0f sublevels, pressure %.0f, engine %.0f MiB, log %.0f MiB, versions %.0f MiB, garbage due %.0f MiB, resident %.0f MiB",
			float64(puts.Swap(0))/interval.Seconds(), s.get("latency"), float64(rows.Swap(0))/interval.Seconds(),
			s.get("kvd_engine_l0_sublevels"), s.get("kvd_write_pressure"),
			s.get("kvd_engine_disk_bytes")/mib, s.get("kvd_log_bytes")/mib, s.get("kvd_stored_bytes")/mib, s.get("kvd_garbage_due_bytes")/mib,
			s.get("process_resident_memory_bytes")/mib)
		return nil
	})
	time.Sleep(*saturate / 5)
	r.shares()
	r.replaceNode(*saturate * 4 / 5)
	r.shares()
	r.addNode(*saturate)
	r.workers.Wait()
	r.checkReplicas()
}

// shares logs the partitions of the default keyspace. It returns the size of all of them and of the
// largest, and the bytes that each node holds as a voter.
func (r *run) shares() (total, largest int64, held map[kv.NodeID]int64) {
	topology, err := r.db.Admin().Topology(r.ctx, "default")
	r.must(err)
	held = map[kv.NodeID]int64{}
	for _, p := range topology.Partitions {
		total += p.Bytes
		largest = max(largest, p.Bytes)
		for _, replica := range p.Descriptor.Replicas {
			if replica.Role == kv.RoleVoter {
				held[replica.Node] += p.Bytes
			}
		}
	}
	r.Logf("%d partitions hold %d MiB, the largest %d MiB; the nodes hold %v bytes", len(topology.Partitions), total/mib, largest/mib, held)
	return total, largest, held
}

// addNode starts a fourth node, and waits until the postponed splits have happened and the nodes
// differ by no more than two partitions.
func (r *run) addNode(timeout time.Duration) {
	began := time.Now()
	r.cluster.Nodes = append(r.cluster.Nodes, r.spare)
	r.spare.Restart(r)
	for {
		time.Sleep(10 * time.Second)
		total, largest, held := r.shares()
		if total <= core.PartitionBytesDefault {
			r.Log("a fourth node has joined, but there is too little data to share")
			return
		}
		least := slices.Min(slices.Collect(maps.Values(held)))
		even := len(held) == 4 && least >= total*3/4-2*largest
		if even && largest <= core.PartitionBytesDefault {
			break
		}
		if time.Since(began) > timeout {
			r.Fatalf("the fourth node has not got its share after %v", timeout)
		}
	}
	r.Logf("a fourth node got its share in %.0f s", time.Since(began).Seconds())
}

// repeat calls step in a closed loop until ctx ends. Its first failure fails the test.
func (r *run) repeat(ctx context.Context, what string, step func(i int) error) {
	r.workers.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			if err := step(i); err != nil {
				r.Errorf("%s, step %d at %v: %v", what, i, time.Now().UTC(), err)
				return
			}
		}
	})
}

// writeBatch writes random keys among as many as the small keys. No other writer uses them.
func (r *run) writeBatch(writer int) error {
	_, err := r.db.Update(r.ctx, func(_ context.Context, tx *client.Tx) error {
		for range batchRows {
			tx.Put(fmt.Appendf(nil, "batch/%011d", rand.IntN(*keys/batchWriters)*batchWriters+writer), value(0, valueBytes))
		}
		return nil
	})
	return err
}
