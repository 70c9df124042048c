package router

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/kvd-db/kvd/kv"
)

// withOneRow returns a node that leads a partition for each key. Only the last key exists.
func withOneRow(t *testing.T, ks kv.Keyspace, keys []kv.Key) (*lone, *Router) {
	l, r := newLone(t)
	m, _ := whole()
	template := m.Partitions[0]
	m.Keyspaces, m.Partitions = []kv.Keyspace{ks}, nil
	bounds := []kv.Key{ks.Span().Start}
	for _, k := range keys[1:] {
		bounds = append(bounds, k[:len(k)-1])
	}
	for i, end := range append(bounds[1:], ks.Span().End) {
		p := template
		p.Descriptor = p.Descriptor.Clone()
		p.Descriptor.Partition, p.Descriptor.Span = kv.PartitionID(i+2), kv.Span{Start: bounds[i], End: end}
		m.Partitions = append(m.Partitions, p)
	}
	r.session.Learn("", m)
	row := kv.Row{Key: keys[len(keys)-1], Version: 1}
	l.answer = func(q *kv.Request) (*kv.Response, *kv.Error) {
		a := &kv.Response{Timestamp: 99}
		for _, p := range q.Portions() {
			a.Found = append(a.Found, int(p.Partition) == len(keys)+1)
		}
		last := int(q.Partition) == len(keys)+1
		if q.Read != nil && a.Found == nil {
			a.Found = []bool{last}
		}
		if q.Read != nil && slices.Contains(a.Found, true) || a.Found == nil && last {
			a.Rows = []kv.Row{row}
		}
		return a, nil
	}
	return l, r
}

// TestRequestsAcrossPartitions counts the requests for 201 partitions, in virtual time.
//
// Shows D14.
func TestRequestsAcrossPartitions(t *testing.T) {
	// Both scans end with the page that has the row. Before that, the range scan reads two empty
	// pages and looks ahead twice, and the hash scan reads one bucket and asks about the others.
	for scheme, scanRequests := range map[kv.Scheme]int{kv.SchemeRange: 5, kv.SchemeHash: 3} {
		synctest.Test(t, func(t *testing.T) {
			ks := kv.Keyspace{ID: 1, Name: "a", Scheme: scheme, Partitions: 201}
			var keys []kv.Key
			for i := range ks.Partitions {
				keys = append(keys, kv.MakeHashKey(1, uint16(i), []byte("k")))
			}
			l, r := withOneRow(t, ks, keys)
			s := r.Scan(t.Context(), ScanQuery{Keyspace: ks, Limit: 1})
			row, _, err := s.Next()
			if s.Close(); err != nil || !bytes.Equal(row.Key, keys[200]) || len(l.asked) != scanRequests {
				t.Errorf("%v: the scan found %q, %v with %d requests, want %d", scheme, row.Key, err, len(l.asked), scanRequests)
			}
			l.asked = nil
			found, _, err := r.ReadMany(t.Context(), keys, From{}, nil)
			// The first request obtains the timestamp.
			if i := slices.IndexFunc(found, func(f Found) bool { return f.Ok }); err != nil || i != 200 || len(l.asked) != 2 {
				t.Errorf("%v: the read found key %d, %v with %d requests, want 2", scheme, i, err, len(l.asked))
			}
		})
	}
}

func TestPortionsAreBundledByLeader(t *testing.T) {
	var all []kv.Portion
	for i, k := range []string{"a", "i", "q"} {
		all = append(all, kv.Portion{Keys: []kv.Key{kv.MakeKey(1, []byte(k))}}, kv.Portion{Keys: []kv.Key{kv.MakeHashKey(2, uint16(2-i), nil)}})
	}
	var got [][]int
	for _, b := range threeLeaders(t, 1).across.bundles(all) {
		got = append(got, b.index)
	}
	if want := [][]int{{0, 5}, {1, 4}, {2, 3}}; !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("the bundles are %v, want %v", got, want)
	}
}
