package mistakes

import (
	"context"
	"fmt"
	"math/bits"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// ending says what follows the power cut at the end of a run.
type ending string

const (
	abandoned ending = "abandoned"
	restored  ending = "restored on a majority"
	recovered ending = "recovered from a minority"
)

// cutPower kills all nodes under the workload, and stops the workload.
func (r *run) cutPower() {
	for _, m := range r.machines {
		r.stopWith(m, syscall.SIGKILL)
	}
	r.stopWorkload()
}

// restoreMajority restores a snapshot on a bare majority. The other members keep their old data.
func (r *run) restoreMajority() {
	var snapshot []byte
	began := time.Now()
	r.await("a snapshot", func(context.Context) (err error) {
		snapshot, err = r.saveSnapshot(r.machines[0])
		return err
	})
	r.cutPower()
	current := r.shuffled(r.machines)[:len(r.machines)/2+1]
	for _, m := range current {
		m.mounted = r.restoreMember(m, snapshot)
		m.mounted.restored = true
	}
	r.tryBootOrders(current)
	for _, w := range r.ledger.missing(r.readRestored(current[0].address), began) {
		if w.kind == kindEtcd {
			r.fail("the restored cluster lacks %v", w)
		}
	}
}

// recoverMinority runs kvd recover on a minority, after a power cut during a merge. The nodes that
// it counts as lost come back.
func (r *run) recoverMinority() {
	r.addBoundaries()
	r.beginMerge(0)
	r.cutPower()
	current := r.shuffled(r.machines)[:(len(r.machines)-1)/2]
	r.runRecover(current)
	r.tryBootOrders(current)
	c := r.open(current[0].peer, nothing)
	r.await("every recovered key to be read and written", func(ctx context.Context) error {
		r.requireQuorum(current)
		all, err := c.Admin().Keyspaces(ctx) // their names are lost if the core is
		for _, k := range all {
			if err == nil && !k.Own() && k.Scheme != kv.SchemeRevisioned {
				err = rewrite(ctx, c.In(k.Name))
			}
		}
		return err
	})
}

func rewrite(ctx context.Context, c *client.Client) error {
	got, err := scan(ctx, c)
	if err != nil {
		return err
	}
	_, err = c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		for key, row := range got {
			tx.Put([]byte(key), []byte(row.value))
		}
		return nil
	})
	return err
}

func (r *run) runRecover(survivors []*machine) {
	args := []string{"recover", "--confirm", fmt.Sprintf("%016x", r.clusterID)}
	for _, m := range survivors {
		if r.asEtcd {
			args = append(args, "--data", filepath.Join(m.mounted.path, "kvd"))
		} else {
			args = append(args, "--data", m.mounted.path)
		}
	}
	r.note("kvd %v", args)
	p := r.spawn("recover", nil, r.binaries.KVD, args...)
	if code, err := p.Wait(*stepTimeout); err != nil || code != 0 {
		r.fail("kvd recover failed: %v", p.exit())
	}
}

// bootOrdersMax suffices for all orders of three machines. Larger clusters get a sample.
const bootOrdersMax = 3

// bootOrders returns orders that differ in the places of the stale machines among the current ones.
func (r *run) bootOrders(current []*machine) (orders [][]*machine) {
	for _, places := range r.rng.Perm(1 << len(r.machines)) {
		if bits.OnesCount(uint(places)) != len(current) || len(orders) == bootOrdersMax {
			continue
		}
		var order []*machine
		queues := [2][]*machine{r.shuffled(without(r.machines, current...)), r.shuffled(current)}
		for i := range r.machines {
			q := &queues[places>>i&1]
			order, *q = append(order, (*q)[0]), (*q)[1:]
		}
		orders = append(orders, order)
	}
	return orders
}

// tryBootOrders checks that the machines of a new cluster serve and keep their writes, whenever
// those of the old cluster boot. The old directories must be kept.
func (r *run) tryBootOrders(current []*machine) {
	orders := r.bootOrders(current)
	if r.oneIn(2) { // the new cluster's first start is undisturbed
		orders = slices.Insert(orders, 0, current)
	}
	var written int64
	for _, order := range orders {
		r.bootInOrder(order)
		for _, m := range current {
			written++
			r.await(m.name+" to serve the new cluster", func(ctx context.Context) error {
				r.requireQuorum(current)
				return r.countBoot(ctx, m, written)
			})
		}
		r.requireQuorum(current)
	}
	for _, m := range without(r.machines, current...) {
		if !r.joined(m.mounted) {
			r.fail("%s no longer belongs to the old cluster", m.mounted)
		}
	}
}

// countBoot makes the nth write to the new cluster, and checks that the earlier ones are there.
func (r *run) countBoot(ctx context.Context, m *machine, n int64) error {
	api := pb.NewKVClient(m.conn)
	if _, err := api.Put(ctx, &pb.PutRequest{Key: fmt.Append(nil, "boot/", n)}); err != nil {
		return err
	}
	response, err := api.Range(ctx, &pb.RangeRequest{Key: []byte("boot/"), RangeEnd: []byte("boot0"), CountOnly: true})
	if err == nil && response.Count != n {
		r.fail("%s has %d of the new cluster's %d writes", m.name, response.Count, n)
	}
	return err
}
