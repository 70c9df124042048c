package links

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

const (
	accountsPerPartition = 1000 // so many that transfers rarely conflict
	// valueBytes exceeds the MTU, so that every put needs full-size packets.
	valueBytes = 2000
)

// result describes one finished request.
type result struct {
	via          string
	key          string // of a put; empty for a transfer
	partition    int
	began, ended time.Time
	err          error
}

// load sends puts and transfers, and records their results. It is safe for concurrent use.
type load struct {
	site     *site
	sequence atomic.Int64
	cancel   context.CancelFunc
	group    sync.WaitGroup

	mu      sync.Mutex
	results []result
}

// rates are the requests per second through each interface, whether or not earlier ones have ended.
type rates struct{ puts, transfers int }

// startLoad spreads requests with a deadline of 3 s evenly over the nodes and the partitions.
func startLoad(t testing.TB, s *site, r rates) *load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &load{site: s, cancel: cancel}
	t.Cleanup(l.stop)
	byName := map[string][]endpoint{}
	for _, e := range s.endpoints {
		byName[e.name] = append(byName[e.name], e)
	}
	for _, endpoints := range byName {
		l.repeat(ctx, r.puts, endpoints, l.put)
		l.repeat(ctx, r.transfers, endpoints, l.transfer)
	}
	return l
}

// request sends one request for a partition, and records the result.
type request func(e endpoint, partition int, deadline time.Duration) error

func (l *load) repeat(ctx context.Context, perSecond int, endpoints []endpoint, send request) {
	if perSecond == 0 {
		return
	}
	l.group.Go(func() {
		began := time.Now() // a ticker would skip requests when the machine is busy
		for i, partitions := 0, l.site.partitions; ; i++ {
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Until(began.Add(time.Duration(i) * time.Second / time.Duration(perSecond)))):
			}
			e := endpoints[(i/partitions+i%partitions)%len(endpoints)]
			l.group.Go(func() { _ = send(e, i%partitions, 3*time.Second) }) // the result is recorded
		}
	})
}

// stop waits for the requests in flight.
func (l *load) stop() {
	l.cancel()
	l.group.Wait()
}

func valueOf(key string) string { return key + strings.Repeat(".", valueBytes) }

func (l *load) put(e endpoint, partition int, deadline time.Duration) error {
	key := fmt.Sprint(prefix(partition), "key-", l.sequence.Add(1))
	return l.record(result{via: e.name, key: key, partition: partition}, deadline, func(ctx context.Context) error {
		return e.put(ctx, key, valueOf(key))
	})
}

// transfer moves a unit to an account in a random other partition, if there is one.
func (l *load) transfer(e endpoint, partition int, deadline time.Duration) error {
	n := l.site.partitions
	account := rand.IntN(accountsPerPartition)
	from := fmt.Sprint(prefix(partition), "account-", account)
	to := fmt.Sprint(prefix((partition+1+rand.IntN(max(n-1, 1)))%n), "account-", (account+1)%accountsPerPartition)
	return l.record(result{via: e.name, partition: partition}, deadline, func(ctx context.Context) error {
		return e.transfer(ctx, from, to)
	})
}

func (l *load) record(r result, deadline time.Duration, send func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	r.began = time.Now()
	r.err = send(ctx)
	r.ended = time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.results = append(l.results, r)
	return r.err
}

// succeeded returns how many puts or transfers began in a period, and the share of them that has
// succeeded. The load must have stopped.
func (l *load) succeeded(via string, puts bool, begin, end time.Time) (share float64, all int) {
	good := 0
	for _, r := range l.results {
		if r.via == via && (r.key != "") == puts && !r.began.Before(begin) && r.began.Before(end) {
			all++
			if r.err == nil {
				good++
			}
		}
	}
	return float64(good) / float64(all), all
}

// awaitService waits until a put and a transfer succeed for every partition through every interface
// of every node but the given ones, several times in a row.
func (l *load) awaitService(t testing.TB, except ...*cluster.Node) {
	t.Helper()
	const rounds, deadline = 2, 10 * time.Second
	l.site.Eventually(t, "every request succeeds", func() error {
		errs := make([]error, len(l.site.endpoints))
		var group sync.WaitGroup
		for i, e := range l.site.endpoints {
			if slices.Contains(except, e.node) {
				continue
			}
			group.Go(func() {
				for j := 0; j < rounds*l.site.partitions && errs[i] == nil; j++ {
					p := (i + j) % l.site.partitions
					if err := errors.Join(l.put(e, p, deadline), l.transfer(e, p, deadline)); err != nil {
						errs[i] = fmt.Errorf("%s at node %d, keys %s: %w", e.name, e.node.ID, prefix(p), err)
					}
				}
			})
		}
		group.Wait()
		return errors.Join(errs...)
	})
}

// verify stops the load, and checks that no acknowledged put is lost and no transfer is partial.
func (l *load) verify(t testing.TB) {
	t.Helper()
	l.stop()
	for name, s := range l.site.stores {
		var all map[string]string
		l.site.Eventually(t, "read all keys", func() (err error) {
			ctx, cancel := context.WithTimeout(t.Context(), cluster.Patience/3)
			defer cancel()
			all, err = s.readAll(ctx)
			return err
		})
		acknowledged := 0
		for _, r := range l.results {
			if r.key == "" || r.err != nil || (r.via == viaEtcd) != (name == viaEtcd) {
				continue
			}
			acknowledged++
			if all[r.key] != valueOf(r.key) {
				t.Fatalf("the put of %s through %s was acknowledged, but the key holds %.40q", r.key, r.via, all[r.key])
			}
		}
		total := 0
		for key, value := range all {
			if strings.Contains(key, "account-") {
				balance, err := strconv.Atoi(value)
				check(t, err)
				total += balance
			}
		}
		if total != 0 || acknowledged == 0 {
			t.Errorf("%s: the accounts add up to %d instead of 0, and %d puts were acknowledged", name, total, acknowledged)
		}
	}
}
