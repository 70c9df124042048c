package regions

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// The measurements mostly wait, so several clusters run at once. That makes them tests, because
// benchmarks cannot run in parallel. They only print their figures.
var rounds = flag.Int("rounds", 0, "rounds of the measurements; 0 skips them")

const (
	farAway      = 100 * time.Millisecond // the distant node of the layout aab
	regionsApart = 150 * time.Millisecond // the regions of the layout aabbc
	// settleMax is how long leaders may take to move near, and fastPut is the latency that shows it.
	settleMax = 2 * time.Minute
	fastPut   = 20 * time.Millisecond
)

// table collects the rows of a Markdown table from parallel tests.
type table struct {
	mu    sync.Mutex
	cells map[string][]string
}

func (x *table) add(row string, cells ...string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.cells[row] = append(x.cells[row], cells...)
}

// measure runs f for each round, and then prints its table.
func measure(t *testing.T, rounds int, header string, f func(t *testing.T, round int, out *table)) {
	if rounds == 0 {
		t.Skip("test/system/bench.sh regions runs it")
	}
	out := &table{cells: map[string][]string{}}
	for round := range rounds {
		t.Run(fmt.Sprint("round", round), func(t *testing.T) { f(t, round, out) })
	}
	var rows []string
	for row, cells := range out.cells {
		for _, cell := range cells {
			row += " | " + cell
		}
		rows = append(rows, "| "+row+" |")
	}
	slices.Sort(rows)
	fmt.Printf("\n%s\n", header)
	for _, row := range rows {
		fmt.Println(row)
	}
}

// median calls op n times, and returns the median duration. A call that fails counts with its duration.
func median(n int, op func() error) (_ time.Duration, last error) {
	const pause = 50 * time.Millisecond
	var took []time.Duration
	for range n {
		began := time.Now()
		if err := op(); err != nil {
			last = err
		}
		took = append(took, time.Since(began))
		time.Sleep(pause - time.Since(began))
	}
	slices.Sort(took)
	return took[n/2], last
}

func millis(d time.Duration) string {
	if d >= fastPut {
		return fmt.Sprintf("%.0f ms", d.Seconds()*1000)
	}
	return fmt.Sprintf("%.1f ms", d.Seconds()*1000)
}

// settle calls put until it is fast, or for settleMax, and returns how long that took.
func settle(put func() error) time.Duration {
	began := time.Now()
	for time.Since(began) < settleMax {
		if d, err := median(10, put); err == nil && d <= fastPut {
			break
		}
	}
	return time.Since(began)
}

// TestMeasureRestarts restarts two near nodes and a distant one in each order. The near nodes swap
// places from one round to the next.
func TestMeasureRestarts(t *testing.T) {
	const header = "Median put at a near node, by round (and the time after the last restart until puts were fast)"
	measure(t, *rounds, header, func(t *testing.T, round int, out *table) {
		x, y := round%2, 1-round%2
		for _, port := range []string{"native", "kvd etcd"} {
			for _, c := range []struct {
				name  string
				order []int
				far   time.Duration
			}{
				{"distant node restarted first", []int{2, x, y}, farAway},
				{"distant node restarted second", []int{x, 2, y}, farAway},
				{"distant node restarted third", []int{x, y, 2}, farAway},
				{"no distance", []int{x, y, 2}, 0},
			} {
				t.Run(port+" "+c.name, func(t *testing.T) {
					t.Parallel()
					l := newLayout(t, "aab", c.far)
					put := l.startWriter(t, port != "native")
					for _, i := range c.order {
						l.Nodes[i].Stop(t)
						l.Nodes[i].Restart(t)
						l.Eventually(t, "a put", put)
					}
					settled := settle(put)
					d, err := median(60, put)
					noError(t, "a put", err)
					out.add(port+", "+c.name, fmt.Sprintf("%s (%.0f s)", millis(d), settled.Seconds()))
				})
			}
		}
	})
}

// startWriter starts the nodes, and returns a function that puts a key from the first region.
func (l *layout) startWriter(t *testing.T, asEtcd bool) func() error {
	if !asEtcd {
		l.Restart(t)
		db := l.Client(t)
		return func() error { return put(t, db, "k") }
	}
	ports := cluster.FreeAddresses(t, len(l.Nodes))
	for i, n := range l.Nodes {
		n.AsEtcd, n.Flags = true, []string{"--listen-client-urls", "http://" + ports[i], "--advertise-client-urls", "http://" + ports[i]}
	}
	l.Restart(t)
	conn, err := grpc.NewClient(ports[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	noError(t, "connecting", err)
	t.Cleanup(func() { _ = conn.Close() })
	return func() error {
		ctx, cancel := context.WithTimeout(t.Context(), kv.RequestTimeoutDefault)
		defer cancel()
		_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: []byte("v")})
		return err
	}
}

// leadIn moves the leaders of the core and of the data to the data's replica in a region.
func (l *layout) leadIn(t *testing.T, db *client.Client, region byte) {
	l.Eventually(t, "the leaders are in region "+string(region), func() error {
		core, data := l.leaders(t, db)
		i := slices.IndexFunc(data.Descriptor.Replicas, func(r kv.Replica) bool { return l.regionOf(l.node(r.Node).Index) == region })
		if i < 0 {
			return fmt.Errorf("the replicas are %v", data.Descriptor.Replicas)
		}
		to := data.Descriptor.Replicas[i].Node
		if _, ok := core.Descriptor.ReplicaOn(to); ok && core.Leader == to && data.Leader == to {
			return nil
		}
		for _, p := range []kv.PartitionInfo{core, data} {
			_ = db.Admin().MoveLeader(t.Context(), p.Descriptor.Partition, to) // the next attempt checks the result
		}
		return fmt.Errorf("the leaders are %d and %d", core.Leader, data.Leader)
	})
}

// TestMeasureOutage ends the region that leads, under the puts of a client in another region.
func TestMeasureOutage(t *testing.T) {
	const header = "Gap in writes after the loss of the leading region, by round (and the terms of the core and the data)"
	measure(t, *rounds, header, func(t *testing.T, _ int, out *table) {
		for name, end := range map[string]func(*cluster.Node, testing.TB){"killed": (*cluster.Node).Kill, "silent": (*cluster.Node).Pause} {
			for _, regions := range []string{"abc", "aabbc"} {
				t.Run(name+" "+regions, func(t *testing.T) {
					t.Parallel()
					l := newLayout(t, regions, regionsApart)
					l.Restart(t)
					l.WaitHealthy(t)
					l.clients.Store('b')
					db := l.Client(t)
					l.leadIn(t, db, 'a')
					l.Eventually(t, "a put", func() error { return put(t, db, "k") })
					core, data := l.leaders(t, db)
					gap := l.longestGap(t, db, func() {
						for _, n := range l.Nodes {
							if l.regionOf(n.Index) == 'a' {
								end(n, t)
							}
						}
					})
					coreAfter, dataAfter := l.leaders(t, db)
					out.add(fmt.Sprintf("%d nodes, %s", len(regions), name),
						fmt.Sprintf("%.1f s (%d, %d)", gap.Seconds(), coreAfter.Term-core.Term, dataAfter.Term-data.Term))
				})
			}
		}
	})
}

// longestGap puts one key after another, causes a fault among them, and returns the longest time
// between two acknowledgments.
func (l *layout) longestGap(t *testing.T, db *client.Client, fault func()) (gap time.Duration) {
	const putsBefore, putsAfter = 4, 6
	before := make(chan struct{})
	var writing sync.WaitGroup
	writing.Go(func() {
		last := time.Now()
		for done := 0; done < putsBefore+putsAfter; {
			if err := put(t, db, "k"); err != nil && time.Since(last) < cluster.Patience {
				continue
			}
			gap, last = max(gap, time.Since(last)), time.Now()
			if done++; done == putsBefore {
				close(before)
			}
		}
	})
	<-before
	fault()
	writing.Wait()
	return gap
}

// TestMeasureCosts times requests from each region, with the leaders in region a.
func TestMeasureCosts(t *testing.T) {
	const header = "| Layout | Client in | Put | Get | Transaction | Stale get |\n|---|---|--:|--:|--:|--:|"
	measure(t, min(*rounds, 1), header, func(t *testing.T, _ int, out *table) {
		for regions, roundTrip := range map[string]time.Duration{"aab": farAway, "aabbc": regionsApart} {
			t.Run(regions, func(t *testing.T) {
				t.Parallel()
				l := newLayout(t, regions, roundTrip)
				l.Restart(t)
				l.WaitHealthy(t)
				for _, region := range slices.Compact([]byte(regions)) {
					db := l.clientIn(t, region)
					l.leadIn(t, db, 'a')
					out.add(fmt.Sprintf("%s, %s | %c", regions, millis(roundTrip), region), l.costs(t, db)...)
					noError(t, "closing the client", db.Close())
				}
			})
		}
	})
}

// costs returns the median times of a put, a get, a transaction that reads and writes two keys of one
// partition, and a stale get.
func (l *layout) costs(t *testing.T, db *client.Client) (cells []string) {
	ctx, a, b := t.Context(), []byte("a"), []byte("b")
	l.Eventually(t, "a put", func() error { return put(t, db, "b") })
	get := func(opts ...client.ReadOption) func() error {
		return func() error {
			_, err := db.Get(ctx, b, opts...)
			return err
		}
	}
	swap := func(ctx context.Context, tx *client.Tx) error {
		pairs, err := tx.GetMany(ctx, a, b)
		if err == nil {
			tx.Put(a, pairs[1].Value)
			tx.Put(b, pairs[0].Value)
		}
		return err
	}
	for _, op := range []func() error{
		func() error { return put(t, db, "a") },
		get(),
		func() error {
			_, err := db.Update(ctx, swap)
			return err
		},
		get(client.WithBound(client.AtMostStale(10 * time.Second))),
	} {
		d, err := median(15, op)
		noError(t, "a request", err)
		cells = append(cells, millis(d))
	}
	return cells
}
