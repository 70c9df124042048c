package engine

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
)

// span is a half-open range of key numbers.
type span struct{ from, to int }

// The regions of the keys. Their sizes exceed limits inside the nodes.
var (
	hot        = span{0, 100}       // one transaction can rewrite it
	listed     = span{100, 5000}    // more than the 4,096 keys of a small revision
	bulk       = span{5000, 35_000} // many steps of garbage collection, and more than a derived count examines
	everything = span{0, bulk.to}
)

// part returns a random part of s with at most keysMax keys.
func (s span) part(r *rand.Rand, keysMax int) span {
	from := s.from + r.IntN(s.to-s.from)
	return span{from, min(s.to, from+1+r.IntN(keysMax))}
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

const keyBase = 100_000 // gives all keys the same length

func keyOf(number int) []byte { return strconv.AppendInt(nil, int64(keyBase+number), 10) }

func numberOf(key []byte) int {
	n, _ := strconv.Atoi(string(key)) // any other key gets a number that the model lacks
	return n - keyBase
}

// edit gives all keys of a span one value, or deletes them if the value is empty.
type edit struct {
	span
	value string
}

// newValue returns a unique value. A few are long enough to be stored apart from their keys.
func newValue(r *rand.Rand) string {
	value := strconv.FormatUint(r.Uint64(), 36)
	if r.IntN(200) == 0 {
		return strings.Repeat(value, 200)
	}
	return value
}

// newEdit returns an edit that fits into a transaction of etcd.
func newEdit(r *rand.Rand, within span) edit {
	return edit{within.part(r, putsMax), oneOf(r, newValue(r), newValue(r), "")}
}

// row is a version of a key. A deletion has only key and modified.
type row struct {
	key                        int
	value                      string
	modified, created, version int64
}

func (x row) String() string {
	return fmt.Sprintf("%s=%.16q (modified %d, created %d, version %d)", keyOf(x.key), x.value, x.modified, x.created, x.version)
}

// difference describes the first difference between two lists, or returns "".
func difference(got, want []row) string {
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			return fmt.Sprintf("row %d is %v, want %v", i, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		return fmt.Sprintf("it has %d rows, want %d", len(got), len(want))
	}
	return ""
}

// model holds the states of a keyspace at all points, which are revisions or timestamps, from oldest
// to newest. It is built from the requests of the writers, and never from data that a node returned.
type model struct {
	mu             sync.Mutex
	versions       [][]row // by key, oldest first
	oldest, newest int64
	advanced       chan struct{} // closed when newest changes
}

func newModel() *model {
	return &model{versions: make([][]row, everything.to), oldest: 1, newest: 1, advanced: make(chan struct{})}
}

func (m *model) bounds() (oldest, newest int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.oldest, m.newest
}

// await waits until all writes up to a point are recorded. It returns false if ctx ends first.
func (m *model) await(ctx context.Context, at int64) bool {
	for {
		m.mu.Lock()
		newest, advanced := m.newest, m.advanced
		m.mu.Unlock()
		if newest >= at {
			return true
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			return false
		}
	}
}

// apply records the next write. It returns false if its point is not the newest.
func (m *model) apply(at int64, edits ...edit) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if at <= m.newest {
		return false
	}
	for _, e := range edits {
		for key := e.from; key < e.to; key++ {
			switch old := m.get(key, at); {
			case e.value != "":
				m.versions[key] = append(m.versions[key], row{key, e.value, at, cmp.Or(old.created, at), old.version + 1})
			case old.version != 0:
				m.versions[key] = append(m.versions[key], row{key: key, modified: at})
			}
		}
	}
	close(m.advanced)
	m.newest, m.advanced = at, make(chan struct{})
	return true
}

// upTo returns the versions of a key up to a point. The caller must hold m.mu, as for get.
func (m *model) upTo(key int, at int64) []row {
	all := m.versions[key]
	return all[:sort.Search(len(all), func(i int) bool { return all[i].modified > at })]
}

func (m *model) get(key int, at int64) row {
	if all := m.upTo(key, at); len(all) > 0 {
		return all[len(all)-1]
	}
	return row{}
}

// rows returns the keys of a span that exist at a point.
func (m *model) rows(s span, at int64) []row {
	m.mu.Lock()
	defer m.mu.Unlock()
	found := make([]row, 0, s.to-s.from)
	for key := s.from; key < s.to; key++ {
		if x := m.get(key, at); x.version != 0 {
			found = append(found, x)
		}
	}
	return found
}

// changes returns the versions of a span in (after, upTo], ordered by point and then by key.
func (m *model) changes(s span, after, upTo int64) (found []row) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for key := s.from; key < s.to; key++ {
		found = append(found, m.upTo(key, upTo)[len(m.upTo(key, after)):]...)
	}
	slices.SortStableFunc(found, func(a, b row) int { return cmp.Compare(a.modified, b.modified) })
	return found
}

// forget drops all states but the newest, which bounds the memory of a long run.
func (m *model) forget() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for key, all := range m.versions {
		m.versions[key] = slices.Clone(all[max(len(all), 1)-1:])
	}
	m.oldest = m.newest
}
