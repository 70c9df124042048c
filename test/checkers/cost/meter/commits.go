package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

var commitLists = []string{"reads", "ranges", "writes", "conditions", "fences", "deleted", "partitions"}

// outcome is the way in which a request ends. Its last item of the relevant list is the cause.
type outcome string

const (
	commits   outcome = "commits"
	conflicts outcome = "conflicts" // in each of its attempts, of which the later ones claim their reads
	unmet     outcome = "unmet"     // all conditions fail
	outdated  outcome = "outdated"  // all conditions fail too, but the conflict takes precedence
	bounded   outcome = "bounded"   // an addition's bound fails, which only the key's leader can tell
	fenced    outcome = "fenced"
	denied    outcome = "denied"
)

var kinds = map[outcome]kv.Kind{
	conflicts: kv.Conflict, outdated: kv.Conflict, unmet: kv.Expectation, bounded: kv.Expectation, denied: kv.Denied,
}

// shape describes a commit, apart from its size.
type shape struct {
	growing    []string // the other lists have one item
	partitions int      // unless they grow
	// overlap makes each range extend over the items of all lists that follow it. Otherwise a range
	// contains one stored key, and no other item.
	overlap bool
	outcome outcome
}

// measureShape measures a commit with each outcome. The first is also measured with overlapping ranges.
func (n *node) measureShape(t *testing.T, send sender, name string, s shape, outcomes ...outcome) {
	for _, s.outcome = range outcomes {
		measure(t, fmt.Sprintf("%s,%s", name, s.outcome), n.commit(s, send))
	}
	if slices.Contains(s.growing, "ranges") || slices.Contains(s.growing, "deleted") {
		s.overlap, s.outcome = true, outcomes[0]
		measure(t, fmt.Sprintf("%s,overlapping,%s", name, s.outcome), n.commit(s, send))
	}
}

// allIn returns the shape in which all keys grow, in a fixed number of partitions.
func allIn(partitions int) shape {
	return shape{growing: commitLists[:len(commitLists)-1], partitions: partitions}
}

func (n *node) measureGo(t *testing.T) {
	n.measureShape(t, n.commitInGo, "one-partition", allIn(1), commits, conflicts, unmet, bounded, fenced, denied)
	n.measureShape(t, n.commitInGo, "two-partitions", allIn(2), conflicts, commits, unmet)
	n.measureShape(t, n.commitInGo, "all", shape{growing: commitLists}, commits)
	wide := shape{growing: []string{"ranges", "writes"}, partitions: 2, overlap: true, outcome: commits}
	measure(t, "wide,scans", n.commit(wide, n.scanInGo))
}

// measureGRPC also grows each two lists alone, which can take paths that a commit with everything does not.
// The node runs these commits through the Go client.
func (n *node) measureGRPC(t *testing.T) {
	send := retrying(n.commitInGRPC)
	n.measureShape(t, send, "one-partition", allIn(1), commits, conflicts, unmet, bounded, fenced, denied)
	n.measureShape(t, send, "two-partitions", allIn(2), conflicts, commits, unmet, outdated, bounded)
	n.measureShape(t, send, "all", shape{growing: commitLists}, commits, conflicts, unmet, outdated, bounded)
	for _, pair := range pairsOf(commitLists) {
		n.measureShape(t, send, strings.Join(pair, ","), shape{growing: pair, partitions: 2}, commits, bounded)
	}
}

// measureHTTP has few cases, because HTTP differs from gRPC only in its encoding.
func (n *node) measureHTTP(t *testing.T) {
	n.measureShape(t, retrying(n.commitInHTTP), "two-partitions", allIn(2), commits, conflicts, unmet)
}

// key returns the key of an item. The items of all lists are interleaved.
func key(i int, list string) []byte { return fmt.Appendf(nil, "%s%04d/%s", granted, i, list) }

// generate returns a commit, and the keys that must be stored before it, all with the value 2.
func (s shape) generate(size int) (m *apipb.CommitRequest, stored [][]byte) {
	m = &apipb.CommitRequest{}
	each := func(list string, add func(k []byte, i int, last bool)) {
		first := size - 1
		if slices.Contains(s.growing, list) {
			first = 0
		}
		for i := first; i < size; i++ {
			stored = append(stored, key(i, list))
			add(key(i, list), i, i == size-1)
		}
	}
	rangeAt := func(k []byte) *apipb.Range {
		if s.overlap {
			return &apipb.Range{Start: k, End: kv.PrefixEnd([]byte(granted))}
		}
		return &apipb.Range{Start: k, End: kv.PrefixEnd(k)}
	}
	put := &apipb.Write_Value{Value: []byte("3")}
	m.Writes = []*apipb.Write{{Key: key(0, "anchor"), Op: put}}
	each("reads", func(k []byte, _ int, _ bool) { m.Reads = append(m.Reads, &apipb.Key{Key: k}) })
	each("ranges", func(k []byte, _ int, _ bool) { m.Ranges = append(m.Ranges, rangeAt(k)) })
	each("fences", func(k []byte, _ int, last bool) {
		m.Fences = append(m.Fences, &apipb.Fence{Key: k, Token: choose[uint64](last && s.outcome == fenced, 1, 3)})
	})
	each("conditions", func(k []byte, _ int, _ bool) {
		is := &apipb.Expect_Value{Value: []byte(choose(s.outcome == unmet || s.outcome == outdated, "1", "2"))}
		m.Writes = append(m.Writes, &apipb.Write{Key: k, Op: put, Expect: &apipb.Expect{Is: is}})
	})
	each("writes", func(k []byte, i int, last bool) {
		w := &apipb.Write{Key: k, Op: put}
		if i%2 == 1 {
			is := &apipb.Expect_Between{Between: &apipb.Bounds{
				AtLeast: new(choose[int64](last && s.outcome == bounded, 3, 0)),
			}}
			w.Op, w.Expect = &apipb.Write_Add{Add: 1}, &apipb.Expect{Is: is}
		}
		m.Writes = append(m.Writes, w)
	})
	each("deleted", func(k []byte, _ int, _ bool) {
		m.Writes = append(m.Writes, &apipb.Write{Op: &apipb.Write_DeleteRange{DeleteRange: rangeAt(k)}})
	})
	if s.outcome == denied {
		m.Writes = append(m.Writes, &apipb.Write{Key: []byte("z"), Op: put})
	}
	return m, stored
}

func choose[T any](first bool, a, b T) T {
	if first {
		return a
	}
	return b
}

// commit returns the request of a shape.
func (n *node) commit(s shape, send sender) request {
	return func(t *testing.T, size int) func() {
		ctx, partitions := t.Context(), choose(slices.Contains(s.growing, "partitions"), size, s.partitions)
		m, stored := s.generate(size)
		name := n.keyspace(t, size, partitions)
		m.Keyspace, m.Keyspaces = &name, []*apipb.Keyspace{{Name: name, Id: uint32(n.keyspaces[name])}}
		admin := n.admin.In(name)
		// write has a high priority, so that it passes the claims of the measured transaction.
		write := func(fn func(tx *client.Tx)) client.Timestamp {
			done, err := admin.Update(ctx, func(_ context.Context, tx *client.Tx) error {
				fn(tx)
				return nil
			}, client.WithPriority(1))
			check(t, err)
			return done.Timestamp
		}
		// Reading the keyspace waits for the work that follows a response, and meets the remaining locks.
		settle := func() {
			_, err := admin.Count(ctx, client.All())
			check(t, err)
		}
		m.ReadTimestamp = uint64(write(func(tx *client.Tx) {
			tx.DeleteRange(client.All())
			for _, k := range stored {
				tx.Put(k, []byte("2"))
			}
		}))
		settle()
		interfere := func() {
			if s.outcome == conflicts || s.outcome == outdated {
				write(func(tx *client.Tx) { tx.Put(key(size-1, "reads"), []byte("2")) })
			}
		}
		return func() {
			got, want := send(ctx, m, interfere), string(s.outcome)
			if kind, ok := kinds[s.outcome]; ok {
				want = kind.String()
			}
			if !strings.HasPrefix(got, want) {
				t.Fatalf("with %d items, the result is %q instead of %s", size, got, want)
			}
			settle()
		}
	}
}

// keyspace returns a keyspace whose partitions divide that many items evenly. It creates it at the
// first call.
func (n *node) keyspace(t *testing.T, size, partitions int) string {
	ctx, name := t.Context(), fmt.Sprintf("items%d-partitions%d", size, partitions)
	if n.keyspaces[name] != 0 {
		return name
	}
	var bounds [][]byte
	for i := 1; i < partitions; i++ {
		bounds = append(bounds, key(i*size/partitions, ""))
	}
	check(t, n.admin.Admin().CreateKeyspace(ctx, name, client.ByRange(bounds...)))
	check(t, n.grant(ctx, name))
	all, err := n.admin.Admin().Keyspaces(ctx)
	check(t, err)
	for _, ks := range all {
		n.keyspaces[ks.Name] = ks.ID
	}
	return name
}
