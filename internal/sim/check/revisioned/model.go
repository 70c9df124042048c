package revisioned

import (
	"slices"
	"sort"

	"github.com/kvd-db/kvd/kv"
)

// first is the revision of a new keyspace.
const first kv.Revision = 1

// model is a reference implementation of a revisioned keyspace, which retains every revision.
type model struct {
	newest kv.Revision
	keys   map[string][]version // oldest first
	sorted []string             // all keys that ever existed
}

// version is the state of a key from one revision on.
type version struct {
	kv.KeyValue
	deleted bool
}

func newModel() *model { return &model{newest: first, keys: map[string][]version{}} }

// get returns a key's row at a revision.
func (m *model) get(key string, at kv.Revision) (kv.KeyValue, bool) {
	vs := m.keys[key]
	i := sort.Search(len(vs), func(i int) bool { return vs[i].ModRevision > at })
	if i == 0 || vs[i-1].deleted {
		return kv.KeyValue{}, false
	}
	return vs[i-1].KeyValue, true
}

// rows returns the rows of a range at a revision.
func (m *model) rows(k kv.Keys, at kv.Revision) []kv.KeyValue {
	span := k.Span()
	var rows []kv.KeyValue
	for i := sort.SearchStrings(m.sorted, string(span.Start)); i < len(m.sorted) &&
		span.Contains(kv.Key(m.sorted[i])); i++ {
		if row, ok := m.get(m.sorted[i], at); ok {
			rows = append(rows, row)
		}
	}
	return rows
}

// everything is a range that covers all keys.
var everything = kv.Keys{Key: kv.Key{}, End: kv.Key{0xff, 0xff, 0xff, 0xff, 0xff}}

// attached returns the keys of a lease at a revision.
func (m *model) attached(id kv.LeaseID, at kv.Revision) []string {
	var keys []string
	for _, row := range m.rows(everything, at) {
		if row.Lease == id {
			keys = append(keys, string(row.Key))
		}
	}
	return keys
}

// apply adds the next revision with the given changes.
func (m *model) apply(changes []kv.Change) {
	m.newest++
	for _, c := range changes {
		k := string(c.Key)
		if i, ok := slices.BinarySearch(m.sorted, k); !ok {
			m.sorted = slices.Insert(m.sorted, i, k)
		}
		m.keys[k] = append(m.keys[k], version{c.KeyValue, c.Deleted})
	}
}
