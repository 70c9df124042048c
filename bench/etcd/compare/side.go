package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/load"
)

// nodes is the size of all clusters, except with -contention and -scaling.
const nodes = 3

// side is a running system under comparison: etcd, kvd or PostgreSQL.
type side interface {
	// processes returns the side's servers.
	processes() *cluster
	// target returns the benchmark target for one of the keyspaces in spaces.go.
	target(space string) load.Target
	// pinned is like target, but sends every operation to the leader.
	pinned(ctx context.Context, space string) (load.Target, error)
	// makeSpace creates a keyspace. It also succeeds on a side that has no keyspaces.
	makeSpace(ctx context.Context, space string, keys int) error
	// leaders formats the number of partitions that each node leads, for the log.
	leaders(ctx context.Context, space string) string
	// stop ends all processes and connections.
	stop()
}

// staleReader is a target that supports stale reads.
type staleReader interface {
	// staleBy returns a target for the same keyspace whose Get reads with staleness d.
	staleBy(d time.Duration) load.Target
}

// snapshotter is a target that can scan a snapshot of its whole keyspace.
type snapshotter interface {
	scanAll(ctx context.Context) (rows int, err error)
}

// A resumed side is ready once settleRoundsMin consecutive rounds of writes have succeeded.
const (
	settleKeys      = 64
	settleRoundsMin = 2
	settleMax       = time.Minute
	settleOpMax     = 2 * time.Second
)

// resumeSide resumes a side, waits until its partitions accept writes, and then pauses for rest.
func resumeSide(ctx context.Context, s side, t load.Target, rest time.Duration) error {
	writeBack()
	s.processes().resume()
	deadline := time.Now().Add(settleMax)
	for good := 0; good < settleRoundsMin; {
		err := settleRound(ctx, t)
		switch {
		case err == nil:
			good++
		case ctx.Err() != nil:
			return ctx.Err()
		case time.Now().After(deadline):
			return fmt.Errorf("%s accepted no writes for %v after it was resumed: %w", s.processes().side, settleMax, err)
		default:
			good = 0
			pause(ctx, 50*time.Millisecond)
		}
	}
	pause(ctx, rest)
	return ctx.Err()
}

// settleRound writes keys that sort after the workload's keys. The writes are concurrent because
// links may be delayed.
func settleRound(ctx context.Context, t load.Target) error {
	ctx, cancel := context.WithTimeout(ctx, settleOpMax)
	defer cancel()
	failed := make([]error, settleKeys)
	var all sync.WaitGroup
	for i := range failed {
		all.Go(func() { failed[i] = t.Put(ctx, fmt.Appendf(nil, "~settle%02d", i), []byte("settled")) })
	}
	all.Wait()
	return cmp.Or(failed...)
}

func pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// startSide starts the processes of a side.
func startSide(ctx context.Context, s settings, name string, out io.Writer) (started side, err error) {
	defer func() {
		if err != nil {
			started, err = nil, fmt.Errorf("starting %s: %w", name, err)
		}
	}()
	switch name {
	case "kvd", sideBaseline:
		k, err := startKvd(ctx, s, name)
		if err != nil {
			return nil, err
		}
		for i, m := range k.members {
			fmt.Fprintf(out, "  node %d is process %d, listens on %s, %s\n", m.Node, k.cluster.processes[i].pid(), m.Address, s.network.profiles(k.cluster.processes[i].pid(), m.Admin))
		}
		return k, nil
	case "postgres":
		var p *postgresSide
		if s.variant == variantStandbys {
			var buffers string
			if buffers, err = s.sharedBuffers(ctx, 0); err == nil {
				p, err = startReplicatedPostgres(ctx, s.network, s.postgres, s.dir, buffers)
			}
		} else {
			p, err = startPostgres(ctx, s.network, s.postgres, s.dir)
		}
		if err != nil {
			return nil, err
		}
		p.cluster.side = s.variant.cluster(name)
		fmt.Fprintf(out, "  postgres is process %d, listens on %s\n", p.cluster.processes[0].pid(), p.address)
		return p, nil
	}
	e, err := startEtcd(ctx, s)
	if err != nil {
		return nil, err
	}
	for i, p := range e.cluster.processes {
		fmt.Fprintf(out, "  %s is process %d, listens on %s\n", p.name, p.pid(), e.endpoints[i])
	}
	return e, nil
}
