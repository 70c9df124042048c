package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// waitMax bounds a wait that normally takes a second, even on an overloaded machine.
const waitMax = 3 * cluster.Patience

// TestSoak runs one short seed, or fresh seeds for the duration in KVD_SOAK. Each of those takes half
// of the remaining time, so that a long soak has both old clusters and many settings.
func TestSoak(t *testing.T) {
	seed, left := uint64(1), 5*time.Second
	var err error
	if text := os.Getenv("KVD_SOAK"); text != "" {
		seed = uint64(rand.Uint32())
		left, err = time.ParseDuration(text)
		must(t, err)
	}
	if text := os.Getenv("KVD_SOAK_SEED"); text != "" {
		seed, err = strconv.ParseUint(text, 10, 64)
		must(t, err)
	}
	for ; left > 0 && !t.Failed(); seed++ {
		duration := left
		if left > 3*time.Minute {
			duration /= 2
		}
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { run(t, rand.New(rand.NewPCG(seed, 0)), duration) })
		left -= duration
	}
}

// required lists what every run must have checked or caused. A run continues until it has.
var required = []string{
	"range", "range in a transaction", "range in a write", "stream", "linearizable", "serializable", "past revision", "more", "next page",
	"keys only", "count only", "events", "progress", "scan", "scan at a timestamp",
	"compaction", "garbage collection", "snapshot over a replica", "leader change", "replica move",
}

// soak is the run of one seed.
type soak struct {
	t      *testing.T
	ctx    context.Context // canceled if the models can no longer follow the cluster
	cancel context.CancelFunc

	cluster   *cluster.Cluster
	nodes     []*node
	absent    atomic.Pointer[node]
	db        *client.Client
	partition kv.PartitionID // of the revisioned keyspace
	padding   int
	writers   chan *writer // those that are idle

	revisions, timestamps *model
	observed              atomic.Int64 // the newest revision in any response
	compacting            atomic.Int64 // the newest revision in any request for a compaction

	mu     sync.Mutex
	counts map[string]int
}

func run(t *testing.T, r *rand.Rand, duration time.Duration) {
	s := &soak{t: t, padding: paddingMin, writers: make(chan *writer, 24), revisions: newModel(), timestamps: newModel(), counts: map[string]int{}}
	s.ctx, s.cancel = context.WithCancel(t.Context())
	s.cluster, s.nodes = startNodes(t, r)
	defer func() {
		if t.Log(s.counts); t.Failed() {
			t.Log("the logs are in", s.cluster.KeepLogs(t))
		}
	}()
	s.db = s.cluster.Client(t, client.WithLogger(slog.New(slog.DiscardHandler)))
	for i := range cap(s.writers) {
		s.writers <- &writer{key: fmt.Append(nil, "writer", i)}
	}
	s.fill(r, listed)
	s.retry("finding the partition", func(ctx context.Context) error {
		p, err := s.db.In("etcd").Admin().Locate(ctx, keyOf(0))
		s.partition = p.Descriptor.Partition
		return err
	})
	s.update(s.ctx, r)
	end := time.Now().Add(duration)
	const extraRoundsMax = 15
	for extra := 0; s.ctx.Err() == nil; {
		s.revisions.forget()
		s.timestamps.forget()
		s.round(fork(r))
		if time.Now().Before(end) {
			s.quietRound(fork(r))
			continue
		}
		missing := slices.DeleteFunc(slices.Clone(required), func(kind string) bool { return s.counts[kind] > 0 })
		if len(missing) == 0 || t.Failed() {
			s.phase(r, 30, s.writeAndRead, s.writeAndCompact)
			s.compareReplicas()
			return
		}
		if extra++; extra > extraRoundsMax {
			t.Fatalf("the run never saw %q", missing)
		}
	}
}

// step is an action that a client repeats.
type step = func(context.Context, *rand.Rand)

// round runs each phase once, under a light load of every kind, and then compares the replicas.
func (s *soak) round(r *rand.Rand) {
	readAny := func(ctx context.Context, r *rand.Rand) {
		s.read(ctx, r, oneOf(r, hot, hot, listed, listed, listed, everything))
	}
	stop := s.repeat(r, true, s.writeAndCount, readAny, s.listAndWatch, s.update, s.scan)
	defer stop()
	victim := oneOf(r, s.nodes...)
	s.litter(r, victim)
	s.isolate(r, victim)

	s.write(r, edit{span: listed})
	for _, n := range s.nodes {
		// Reads of few keys that queue at a node share one view. It ages while they skip deleted keys.
		crowd := slices.Repeat([]step{func(ctx context.Context, r *rand.Rand) {
			q := rangeOf(span{r.IntN(hot.to / 2), listed.from + r.IntN(4000)})
			q.Serializable = r.IntN(4) != 0
			s.readRange(ctx, n, q)
		}}, 24)
		s.phase(r, 10, func(ctx context.Context, r *rand.Rand) { s.stutter(ctx, r, n) }, crowd...)
	}
	s.fill(r, listed)
	for _, n := range s.nodes {
		s.phase(r, 15, func(ctx context.Context, r *rand.Rand) { s.writeAndList(ctx, r, n) })
	}
	s.cluster.Check(s.t) // before a move replaces a replica that differs
	for _, change := range []step{s.moveLeader, s.moveReplica, oneOf(r, s.moveLeader, s.split)} {
		s.phase(r, 1, change, readAny, s.writeAndCompact)
	}
	stop()
	s.compareReplicas()
	s.saw("round")
}

// quietRound sends snapshots to followers without any other load, which would keep their garbage
// collection from starting in time.
func (s *soak) quietRound(r *rand.Rand) {
	for _, n := range s.nodes {
		if s.follows(s.ctx, n) {
			for _, other := range s.nodes {
				s.collect(other)
			}
			s.litter(r, n)
			s.isolate(r, n)
			s.compareReplicas()
		}
	}
}

// phase runs one step a number of times, while other steps repeat beside it. It counts steps and not
// time, so that it tries as many interleavings on a slow machine.
func (s *soak) phase(r *rand.Rand, times int, main step, beside ...step) {
	defer s.repeat(r, false, beside...)()
	for r := fork(r); times > 0 && s.ctx.Err() == nil; times-- {
		ctx, cancel := context.WithTimeout(s.ctx, 2*waitMax)
		if main(ctx, r); ctx.Err() != nil {
			s.abort("a step has not finished after %v", 2*waitMax)
		}
		cancel()
	}
}

// writeAndList sends two listings right after a write, which the leader may not have applied yet. Only
// the one that includes the written keys waits for that, so they have one revision but different views.
func (s *soak) writeAndList(ctx context.Context, r *rand.Rand, n *node) {
	front := span{listed.from + 10, listed.from + 100}
	s.write(r, edit{front.part(r, putsMax), oneOf(r, "", newValue(r))})
	together(r, 2, func(r *rand.Rand, i int) {
		q := rangeOf(listed)
		if q.Limit = 1 + r.Int64N(5); i > 0 {
			q.Key, q.Limit = keyOf(front.to+r.IntN(500)), 1000+r.Int64N(3000)
		}
		s.readRange(ctx, n, q)
	})
}

// compareReplicas compares each replica of the idle cluster with the model, and their digests.
func (s *soak) compareReplicas() {
	s.cluster.WaitHealthy(s.t)
	_, newest := s.revisions.bounds()
	if observed := s.observed.Load(); observed != newest {
		s.abort("a response had revision %d, but the last write got %d", observed, newest)
	}
	q := rangeOf(everything)
	q.Serializable = true
	for _, n := range s.nodes {
		s.awaitReplica(n, newest)
		s.retry("reading a replica", func(ctx context.Context) error {
			a, err := n.Range(ctx, q)
			if err != nil {
				return err
			}
			if a.Header.Revision != newest { // a replica that is being moved passes the read on
				return kv.Errorf(kv.Unavailable, "node %d responds with revision %d, not %d", n.ID, a.Header.Revision, newest)
			}
			s.checkRange(ctx, q, a, a.Header, newest, "whole replica")
			return nil
		})
		s.readLog(n)
	}
	s.cluster.Check(s.t)
	s.checkNoRepairs()
}

// repeat runs each step again and again on its own goroutine, until stop is called. A light
// load rests for most of the time, whatever the speed of the machine.
func (s *soak) repeat(r *rand.Rand, light bool, steps ...step) (stop func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	var group sync.WaitGroup
	for _, step := range steps {
		r := fork(r)
		group.Go(func() {
			for ctx.Err() == nil {
				begun := time.Now()
				if step(ctx, r); light {
					time.Sleep(min(20*time.Millisecond+4*time.Since(begun), time.Second))
				}
			}
		})
	}
	return func() {
		cancel()
		group.Wait()
	}
}

// together runs f on n goroutines, and waits for them.
func together(r *rand.Rand, n int, f func(r *rand.Rand, i int)) {
	var group sync.WaitGroup
	for i := range n {
		r := fork(r)
		group.Go(func() { f(r, i) })
	}
	group.Wait()
}

// fork returns a generator whose use does not affect r.
func fork(r *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(r.Uint64(), r.Uint64())) }

func raise(a *atomic.Int64, to int64) {
	for old := a.Load(); old < to && !a.CompareAndSwap(old, to); old = a.Load() {
	}
}

// transient reports whether a fault, a deadline or an overload explains an error. A node refuses a
// request that a stalled partition can no longer answer in time (M9).
func transient(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, client.ErrAmbiguous) ||
		errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) ||
		slices.Contains([]codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Canceled}, status.Code(err)) ||
		slices.Contains([]kv.Kind{kv.Unavailable, kv.NotLeader, kv.Timeout, kv.Canceled, kv.StaleTerm, kv.Aborted, kv.Ambiguous, kv.Conflict}, kv.KindOf(err))
}

// saw counts an event, and returns its count.
func (s *soak) saw(kind string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts[kind]++
	return s.counts[kind]
}

// finding fails the test, and lets the run continue. It prints only the first few of each kind.
func (s *soak) finding(kind, format string, args ...any) {
	if s.ctx.Err() == nil && s.saw(kind) <= 5 {
		s.t.Errorf("%s %s: %s", time.Now().Format("15:04:05.000"), kind, fmt.Sprintf(format, args...))
	}
}

// abort fails the test, and ends the run.
func (s *soak) abort(format string, args ...any) {
	s.finding("cannot continue", format, args...)
	s.cancel()
}
