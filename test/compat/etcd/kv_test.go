package etcd

import (
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestPut: each put has the next revision, and a key knows when it was made and how often it was changed since.
func TestPut(t *testing.T) {
	u := newUser(t)
	u.at(1, u.put("a", "1").Header.Revision)
	u.at(2, u.put("b", "1").Header.Revision)
	u.rows("a=1 1-1.1", u.put("a", "2", clientv3.WithPrevKV()).PrevKv)
	u.rows("-", u.put("c", "", clientv3.WithPrevKV()).PrevKv)
	u.rows("a=2 1-3.2, b=1 2-2.1, c= 4-4.1", u.get("", clientv3.WithPrefix()).Kvs...)

	u.delete("a")
	u.put("a", "3")
	u.rows("a=3 6-6.1", u.get("a").Kvs...) // a new life
	if _, err := u.Put(u.ctx, "", "1"); true {
		u.fails(rpctypes.ErrEmptyKey, err)
	}
}

// TestPutKeeps: a put can change a value and keep the lease, or the other way round.
func TestPutKeeps(t *testing.T) {
	u := newUser(t)
	lease := u.grant(60)
	u.put("a", "1", clientv3.WithLease(lease))
	u.put("a", "2", clientv3.WithIgnoreLease())
	u.rows("a=2 1-2.2 leased", u.get("a").Kvs...)
	u.put("a", "", clientv3.WithIgnoreValue())
	u.rows("a=2 1-3.3", u.get("a").Kvs...) // no lease was named, so it has none any more
	u.put("a", "", clientv3.WithIgnoreValue(), clientv3.WithLease(lease))
	u.rows("a=2 1-4.4 leased", u.get("a").Kvs...)
	u.put("a", "3")
	u.rows("a=3 1-5.5", u.get("a").Kvs...)

	for _, c := range []struct {
		key, value string
		option     clientv3.OpOption
		want       error
	}{
		{"absent", "", clientv3.WithIgnoreValue(), rpctypes.ErrKeyNotFound},
		{"absent", "1", clientv3.WithIgnoreLease(), rpctypes.ErrKeyNotFound},
		{"a", "1", clientv3.WithIgnoreValue(), rpctypes.ErrValueProvided},
		{"a", "1", clientv3.WithLease(lease + 1), rpctypes.ErrLeaseNotFound},
	} {
		_, err := u.Put(u.ctx, c.key, c.value, c.option)
		u.fails(c.want, err)
	}
	_, err := u.Put(u.ctx, "absent", "", clientv3.WithLease(lease+1), clientv3.WithIgnoreValue())
	u.fails(rpctypes.ErrLeaseNotFound, err) // the lease is checked before the key
	_, err = u.Put(u.ctx, "a", "1", clientv3.WithLease(lease), clientv3.WithIgnoreLease())
	u.fails(rpctypes.ErrLeaseProvided, err)
	u.at(5, u.get("a").Header.Revision) // what failed has used no revision
}

// TestPutSize: values up to etcd's limit for a request are stored whole, larger ones are refused.
func TestPutSize(t *testing.T) {
	const requestMax = 1536 << 10 // etcd's default
	u := newUser(t)
	value := strings.Repeat("v", requestMax-1024)
	u.put("a", value)
	if got := u.get("a").Kvs[0].Value; string(got) != value {
		t.Errorf("got %d bytes back, not the %d that were put", len(got), len(value))
	}
	_, err := u.Put(u.ctx, "a", strings.Repeat("v", requestMax+1))
	u.fails(rpctypes.ErrRequestTooLarge, err)
}

// TestGet covers which keys a read finds, and what it says of them.
func TestGet(t *testing.T) {
	u := newUser(t)
	for _, key := range []string{"a", "b", "ba", "bb", "c"} {
		u.put(key, "of "+key)
	}
	for _, c := range []struct {
		name  string
		key   string
		opts  []clientv3.OpOption
		want  string
		count int64
		more  bool
	}{
		{"one key", "b", nil, "b", 1, false},
		{"an absent key", "bc", nil, "", 0, false},
		{"a range leaves its end out", "b", []clientv3.OpOption{clientv3.WithRange("bb")}, "b ba", 2, false},
		{"a range from behind its end", "c", []clientv3.OpOption{clientv3.WithRange("b")}, "", 0, false},
		{"a prefix", "b", []clientv3.OpOption{clientv3.WithPrefix()}, "b ba bb", 3, false},
		{"all from a key on", "ba", []clientv3.OpOption{clientv3.WithFromKey()}, "ba bb c", 3, false},
		{"all", "", []clientv3.OpOption{clientv3.WithPrefix()}, "a b ba bb c", 5, false},
		{"a limit, beside which all are counted", "", []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithLimit(2)}, "a b", 5, true},
		{"a limit that is just enough", "b", []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithLimit(3)}, "b ba bb", 3, false},
		{"a count alone", "b", []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithCountOnly()}, "", 3, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := u.get(c.key, c.opts...)
			if got := keys(r.Kvs); got != c.want || r.Count != c.count || r.More != c.more {
				t.Errorf("got %q, count %d, more %v; want %q, %d, %v", got, r.Count, r.More, c.want, c.count, c.more)
			}
		})
	}
	u.rows("ba= 3-3.1", u.get("ba", clientv3.WithKeysOnly()).Kvs...)
}

// TestGetSorted covers all orders, and the filters by revision.
func TestGetSorted(t *testing.T) {
	u := newUser(t)
	u.put("a", "z")              // +1
	u.put("c", "x")              // +2
	u.put("b", "y")              // +3
	u.put("c", "w")              // +4
	u.put("a", "v")              // +5
	u.put("a", "u")              // +6
	all := clientv3.WithPrefix() // the options that are lists have it in them
	for _, c := range []struct {
		name string
		opts []clientv3.OpOption
		want string
	}{
		{"by key, descending", []clientv3.OpOption{all, clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend)}, "c b a"},
		{"by version", []clientv3.OpOption{all, clientv3.WithSort(clientv3.SortByVersion, clientv3.SortAscend)}, "b c a"},
		{"by version, descending", []clientv3.OpOption{all, clientv3.WithSort(clientv3.SortByVersion, clientv3.SortDescend)}, "a c b"},
		{"by creation", []clientv3.OpOption{all, clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend)}, "a c b"},
		{"by change", []clientv3.OpOption{all, clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortAscend)}, "b c a"},
		{"by value", []clientv3.OpOption{all, clientv3.WithSort(clientv3.SortByValue, clientv3.SortAscend)}, "a c b"},
		{"by value, descending, at most two", []clientv3.OpOption{all, clientv3.WithSort(clientv3.SortByValue, clientv3.SortDescend), clientv3.WithLimit(2)}, "b c"},
		{"the first that was made", clientv3.WithFirstCreate(), "a"},
		{"the last that was made", clientv3.WithLastCreate(), "b"},
		{"the last that was changed", clientv3.WithLastRev(), "a"},
		{"the last key", clientv3.WithLastKey(), "c"},
		{"changed since", []clientv3.OpOption{all, clientv3.WithMinModRev(u.began + 4)}, "a c"},
		{"changed until", []clientv3.OpOption{all, clientv3.WithMaxModRev(u.began + 4)}, "b c"},
		{"made since", []clientv3.OpOption{all, clientv3.WithMinCreateRev(u.began + 2)}, "b c"},
		{"made until", []clientv3.OpOption{all, clientv3.WithMaxCreateRev(u.began + 2)}, "a c"},
		{"the last that was made until", append(clientv3.WithLastCreate(), clientv3.WithMaxCreateRev(u.began+2)), "c"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := u.get("", c.opts...)
			if got := keys(r.Kvs); got != c.want {
				t.Errorf("got %q; want %q", got, c.want)
			}
			if r.Count != 3 { // whatever the limit and the filters
				t.Errorf("counted %d keys; want 3", r.Count)
			}
		})
	}
}

// TestGetPages reads a range in pages at one revision, while it changes.
func TestGetPages(t *testing.T) {
	u := newUser(t)
	const total, page = 250, 40
	name := func(i int) string {
		return "key" + string(rune('0'+i/100)) + string(rune('0'+i/10%10)) + string(rune('0'+i%10))
	}
	for i := range total {
		u.put(name(i), "old")
	}
	next, revision, seen := "", int64(0), 0
	for more := true; more; {
		r := u.get(next, clientv3.WithFromKey(), clientv3.WithLimit(page), clientv3.WithRev(revision))
		if revision == 0 {
			revision = r.Header.Revision
		}
		for _, kv := range r.Kvs {
			if string(kv.Key) != name(seen) || string(kv.Value) != "old" {
				t.Fatalf("row %d is %s", seen, u.row(kv))
			}
			seen++
		}
		if want := int64(total - seen + len(r.Kvs)); r.Count != want {
			t.Errorf("counted %d keys from %q on; want %d", r.Count, next, want)
		}
		more, next = r.More, string(r.Kvs[len(r.Kvs)-1].Key)+"\x00"
		u.delete(name(total - 1 - seen/2))
		u.put(name(seen), "new")
	}
	if seen != total {
		t.Errorf("saw %d keys; want %d", seen, total)
	}
}

// TestGetOld: what was there at a revision can be read until it is compacted.
func TestGetOld(t *testing.T) {
	u := newUser(t)
	u.put("a", "1")
	u.put("a", "2")
	u.delete("a")
	u.put("b", "1")
	for i, want := range []string{"", "a=1 1-1.1", "a=2 1-2.2", "", "b=1 4-4.1"} {
		r := u.get("", clientv3.WithPrefix(), clientv3.WithRev(u.began+int64(i)))
		u.rows(want, r.Kvs...)
		u.at(4, r.Header.Revision) // that of the store, not the one that was read
	}
	_, err := u.Get(u.ctx, "a", clientv3.WithRev(u.began+5))
	u.fails(rpctypes.ErrFutureRev, err)
}

// TestDelete: a delete says what it has deleted, and uses a revision only if there was something.
func TestDelete(t *testing.T) {
	u := newUser(t)
	for _, key := range []string{"a", "b", "c", "d", "e"} {
		u.put(key, "1")
	}
	if r := u.delete("absent"); r.Deleted != 0 {
		t.Errorf("deleted %d", r.Deleted)
	}
	u.at(5, u.delete("a", clientv3.WithRange("a")).Header.Revision)
	r := u.delete("b", clientv3.WithRange("d"), clientv3.WithPrevKV())
	u.at(6, r.Header.Revision)
	u.rows("b=1 2-2.1, c=1 3-3.1", r.PrevKvs...)
	if r := u.delete("d", clientv3.WithFromKey()); r.Deleted != 2 || len(r.PrevKvs) != 0 {
		t.Errorf("deleted %d, and said what was there: %v", r.Deleted, r.PrevKvs)
	}
	u.at(7, u.get("a").Header.Revision)
	u.rows("a=1 1-1.1", u.get("", clientv3.WithPrefix()).Kvs...)
}

// TestCompact: below a compaction nothing can be read any more, at it and above all.
func TestCompact(t *testing.T) {
	u := newUser(t)
	u.put("a", "1")
	u.put("a", "2")
	u.put("b", "1")
	u.delete("b")
	u.put("a", "3")
	_, err := u.Compact(u.ctx, u.began+3, clientv3.WithCompactPhysical())
	u.check(err)

	u.rows("a=2 1-2.2, b=1 3-3.1", u.get("", clientv3.WithPrefix(), clientv3.WithRev(u.began+3)).Kvs...)
	u.rows("a=2 1-2.2", u.get("", clientv3.WithPrefix(), clientv3.WithRev(u.began+4)).Kvs...)
	u.rows("a=3 1-5.3", u.get("", clientv3.WithPrefix()).Kvs...)
	_, err = u.Get(u.ctx, "a", clientv3.WithRev(u.began+2))
	u.fails(rpctypes.ErrCompacted, err)
	_, err = u.Compact(u.ctx, u.began+3)
	u.fails(rpctypes.ErrCompacted, err)
	_, err = u.Compact(u.ctx, u.began+6)
	u.fails(rpctypes.ErrFutureRev, err)
}
