package mistakes

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

const (
	keyspace = "data"
	buckets  = 6
	// The ballast is in the revisioned keyspace, and exceeds the 1 MiB of a small partition.
	ballastKeys, ballastBytes = 12, 100_000
	// requestPause keeps the workload light.
	requestPause = 100 * time.Millisecond
)

// foundCluster starts the cluster, the workload and the follower.
func (r *run) foundCluster() {
	r.movedFromEtcd = r.asEtcd && r.oneIn(2)
	r.note("a cluster of %d is %s, and later %s; kvd etcd: %v; on etcd's directories: %v", r.size, r.origin, r.ending, r.asEtcd, r.movedFromEtcd)
	for len(r.machines) == 0 || r.origin == foundedWhole && len(r.machines) < r.size {
		r.addMachine(r.newDisk("disk"))
	}
	if r.origin == grownEmbedded {
		r.embed(r.machines[0])
	}
	for _, m := range r.machines {
		if r.movedFromEtcd {
			m.own = r.restoreMember(m, nil)
			m.mounted = m.own
		}
		r.start(m)
	}
	for _, m := range r.machines {
		r.awaitHealthy(m)
	}
	for i := range ballastKeys {
		put := &pb.PutRequest{Key: fmt.Append(nil, "ballast/", i), Value: make([]byte, ballastBytes)}
		rand.Read(put.Value)
		r.await("the first writes", func(ctx context.Context) error {
			response, err := pb.NewKVClient(r.machines[0].conn).Put(ctx, put)
			r.etcdID = response.GetHeader().GetClusterId()
			return err
		})
	}
	r.clusterID = r.createKeyspace(r.peers())
	r.awaitJoined(r.machines[0])
	r.connect(nothing)
	r.repair()
	for _, m := range r.machines {
		r.await("the ballast on "+m.name, func(ctx context.Context) error { return r.readLocally(ctx, m.address) })
	}
	r.startWorkload()
	if r.origin != foundedWhole {
		stages := r.growFromFounder()
		r.reseed(-1, 1)
		r.returnOldFounder(stages)
	}
	r.newDestination()
}

func (r *run) stopWorkload() {
	r.stopped.Store(true)
	r.workload.Wait()
	r.writers = nil
}

func (r *run) startWorkload() {
	r.stopped.Store(false)
	r.startWriter(kindPut, r.put)
	r.startWriter(kindPair, r.putPair)
	r.startWriter(kindEtcd, r.putEtcd)
	r.repeat(func(ctx context.Context, n int) error {
		a := r.endpoint(n)
		err := r.readLocally(ctx, a)
		if errors.Is(err, errNoBallast) {
			r.report("a serializable read at %s: %v", a.peer, err)
		}
		return err
	})
}

func nothing() {}

func (r *run) open(target string, meanwhile func(), options ...client.Option) (c *client.Client) {
	r.await("a connection to "+target, func(ctx context.Context) (err error) {
		meanwhile()
		c, err = client.Open(ctx, target, options...)
		return err
	})
	r.t.Cleanup(func() { _ = c.Close() })
	return c.In(keyspace)
}

// createKeyspace creates the workload's keyspace, and returns the ID of the cluster.
func (r *run) createKeyspace(target string) uint64 {
	c := r.open(target, nothing)
	defer c.Close()
	r.await("the keyspace", func(ctx context.Context) error {
		if err := c.Admin().CreateKeyspace(ctx, keyspace, client.ByHash(buckets)); err != nil && kv.KindOf(err) != kv.Exists {
			return err
		}
		return nil
	})
	return c.ClusterID()
}

// connect gives the workload a new client if the cluster's addresses have changed.
func (r *run) connect(meanwhile func()) {
	if r.target == r.peers() {
		return
	}
	r.target = r.peers()
	if old := r.client.Swap(r.open(r.target, meanwhile, client.WithClusterID(r.clusterID))); old != nil {
		_ = old.Close()
	}
}

// repeat makes requests until the run ends. The timeout is short, so that one unavailable node or
// partition does not shield the others, but every eighth request has time for a slow machine.
func (r *run) repeat(request func(ctx context.Context, n int) error) {
	r.workload.Go(func() {
		for n, failures := 0, 0; r.t.Context().Err() == nil && !r.stopped.Load(); n++ {
			timeout := time.Second
			if failures%8 == 7 {
				timeout = *stepTimeout / 16
			}
			ctx, cancel := context.WithTimeout(r.t.Context(), timeout)
			if failures++; request(ctx, n) == nil {
				failures = 0
			}
			cancel()
			time.Sleep(requestPause)
		}
	})
}

// writer makes one write at a time, each to a new key.
type writer struct {
	acknowledged atomic.Int64
	lastError    atomic.Value // a string
}

func (r *run) startWriter(kind string, send func(ctx context.Context, key string, n int) (version uint64, err error)) {
	w := &writer{}
	r.writers = append(r.writers, w)
	r.repeat(func(ctx context.Context, n int) error {
		err := r.ledger.record(kind, func(key string) (uint64, error) { return send(ctx, key, n) })
		if err != nil {
			w.lastError.Store(kind + ": " + err.Error())
		} else {
			w.acknowledged.Add(1)
		}
		return err
	})
}

// awaitWrites waits until every writer has begun and completed a write.
func (r *run) awaitWrites(what string, meanwhile func()) {
	for _, w := range r.writers {
		want := w.acknowledged.Load() + 2
		r.await(what, func(context.Context) error {
			if meanwhile(); w.acknowledged.Load() < want {
				return fmt.Errorf("no write succeeds: %v", w.lastError.Load())
			}
			return nil
		})
	}
}

func (r *run) put(ctx context.Context, key string, _ int) (uint64, error) {
	commit, err := r.client.Load().Put(ctx, []byte(key), []byte(valueOf(key)))
	return uint64(commit.Timestamp), err
}

func (r *run) putPair(ctx context.Context, key string, _ int) (uint64, error) {
	commit, err := r.client.Load().Update(ctx, func(_ context.Context, tx *client.Tx) error {
		tx.Put([]byte(key), []byte(valueOf(key)))
		tx.Put([]byte(key+twin), []byte(valueOf(key+twin)))
		return nil
	})
	return uint64(commit.Timestamp), err
}

func (r *run) endpoint(n int) *address {
	all := *r.endpoints.Load()
	return all[n%len(all)]
}

func (r *run) putEtcd(ctx context.Context, key string, n int) (uint64, error) {
	return r.putEtcdAt(ctx, r.endpoint(n), key)
}

// putEtcdAt ignores the acknowledgment of another cluster, because etcd's requests name no cluster.
func (r *run) putEtcdAt(ctx context.Context, a *address, key string) (uint64, error) {
	response, err := pb.NewKVClient(a.conn).Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(valueOf(key))})
	if err == nil && response.Header.ClusterId != r.etcdID {
		err = errors.New("another cluster has responded")
	}
	return uint64(response.GetHeader().GetRevision()), err
}

// putWithCLI writes without a stated cluster ID, through an address that has the right node.
func (r *run) putWithCLI() {
	if m := pick(r, r.machines); m.mounted == m.own && m.process.running() {
		_ = r.ledger.record(kindCLI, func(key string) (uint64, error) { // the cluster may be down
			var result struct {
				Version uint64 `json:",string"`
			}
			out, err := r.cli(m.peer, "--keyspace", keyspace, "--timeout=1s", "put", key, valueOf(key))
			if err == nil {
				r.must(json.Unmarshal(out, &result))
			}
			return result.Version, err
		})
	}
}

var errNoBallast = errors.New("keys are missing that every founder had before the first mistake")

func (r *run) readLocally(ctx context.Context, a *address) error {
	response, err := pb.NewKVClient(a.conn).Range(ctx, &pb.RangeRequest{Key: []byte("ballast/"), RangeEnd: []byte("ballast0"), Serializable: true, CountOnly: true})
	if err == nil && response.Header.ClusterId == r.etcdID && response.Count != ballastKeys {
		return errNoBallast
	}
	return err
}

func scan(ctx context.Context, c *client.Client) (state, error) {
	got := state{}
	for p, err := range c.Scan(ctx, client.All()) {
		if err != nil {
			return nil, err
		}
		got[string(p.Key)] = row{string(p.Value), uint64(p.Version)}
	}
	return got, nil
}

func scanEtcd(ctx context.Context, a *address) (state, error) {
	response, err := pb.NewKVClient(a.conn).Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	got := state{}
	for _, p := range response.GetKvs() {
		if len(p.Value) != ballastBytes {
			got[string(p.Key)] = row{string(p.Value), uint64(p.ModRevision)}
		}
	}
	if err == nil && len(response.Kvs)-len(got) != ballastKeys {
		err = errNoBallast
	}
	return got, err
}

// readRestored returns the revisioned keyspace of a restored cluster.
func (r *run) readRestored(a *address) (got state) {
	r.await("a read of the restored revisioned keyspace", func(ctx context.Context) (err error) {
		got, err = scanEtcd(ctx, a)
		return err
	})
	return got
}
