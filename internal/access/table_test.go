package access

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestRangeThatLeavesGrantedPrefix(t *testing.T) {
	r := rightsWith(reads(shop, "a"), writes(shop, "b"), reads(shop, "d\xff"), reads(shop, "\xff"), reads(hashed, "a"), reads(etcd, ""))
	in := func(start, end string) kv.Span { return kv.Span{Start: key(shop, start), End: key(shop, end)} }
	buckets := func(a, b uint16) kv.Span {
		return kv.Span{Start: kv.MakeHashKey(hashed.ID, a, []byte("a")), End: kv.MakeHashKey(hashed.ID, b, []byte("a1"))}
	}
	for name, c := range map[string]struct {
		span kv.Span
		want kv.Kind
	}{
		"two adjacent prefixes":  {in("a", "c"), allowed},
		"one key more":           {in("a", "c\x00"), kv.Denied},
		"over a gap":             {in("b", "d\xff1"), kv.Denied},
		"from before":            {in("", "b"), kv.Denied},
		"a prefix ends in 0xff":  {in("d\xff", "e"), allowed},
		"to the keyspace's end":  {kv.Span{Start: key(shop, "\xff"), End: shop.Span().End}, allowed},
		"into the next keyspace": {kv.Span{Start: key(shop, "\xff"), End: key(hashed, "a")}, kv.Denied},
		"without an end":         {kv.Span{Start: key(shop, "\xff")}, kv.Denied},
		"out of a whole one":     {kv.Span{Start: key(etcd, ""), End: key(leases, "a")}, kv.Denied},
		"ends swapped":           {in("z", "a"), kv.Denied},
		"no key at all":          {in("z", "z"), allowed},
		"within a bucket":        {buckets(3, 3), allowed},
		"into the next bucket":   {buckets(3, 4), kv.Denied},
	} {
		expect(t, name, r.Request(&kv.Request{Scan: &kv.Scan{Span: c.span}}, 0), c.want)
	}
}

// words are all strings over an alphabet up to a length.
func words(alphabet string, length int) [][]byte {
	all := [][]byte{{}}
	for i := 0; len(all[i]) < length; i++ {
		for _, c := range []byte(alphabet) {
			all = append(all, append(slices.Clone(all[i]), c))
		}
	}
	return all
}

// TestAgainstModel: a key is allowed if a grant has a prefix of it, and a span if all its keys are. The keys that the model
// looks at include every end of a prefix or a span, so no gap escapes it.
func TestAgainstModel(t *testing.T) {
	prefixes, keys := words("\x00\x01\xfe\xff", 2), words("\x00\x01\x02\xfe\xff", 3)
	verdicts := map[bool]int{}
	for seed := range uint64(400) {
		dice := rand.New(rand.NewPCG(seed, 0))
		keyspace := func() kv.Keyspace { return []kv.Keyspace{shop, hashed}[dice.IntN(2)] }
		verb := func() kv.Verb { return kv.Verb(1 + dice.IntN(2)) }
		var grants []kv.Grant
		for range dice.IntN(24) {
			grants = append(grants, kv.Grant{Verb: verb(), Keyspace: keyspace().ID, Prefix: prefixes[dice.IntN(len(prefixes))]})
		}
		r := rightsWith(grants...)
		for range 100 {
			k, v, start, end := keyspace(), verb(), keys[dice.IntN(len(keys))], keys[dice.IntN(len(keys))]
			may := func(user []byte) bool {
				return slices.ContainsFunc(grants, func(g kv.Grant) bool { return g.Keyspace == k.ID && g.Verb >= v && bytes.HasPrefix(user, g.Prefix) })
			}
			if err := r.Key(v, k.FullKey(start)); (err == nil) != may(start) {
				t.Fatalf("seed %d: %v %q in %s: %v", seed, v, start, k.Name, err)
			}
			head := k.FullKey(nil)
			if k.Scheme == kv.SchemeHash {
				head = kv.MakeHashKey(k.ID, uint16(254+dice.IntN(3)), nil)
			}
			s := kv.Span{Start: slices.Concat(head, start), End: slices.Concat(head, end)}
			if s.IsEmpty() {
				s.End, end = kv.PrefixEnd(head), nil
			}
			want := !slices.ContainsFunc(keys, func(user []byte) bool { return kv.Span{Start: start, End: end}.Contains(user) && !may(user) })
			if err := r.Span(v, s); (err == nil) != want {
				t.Fatalf("seed %d: %v %q to %q in %s: %v", seed, v, start, end, k.Name, err)
			}
			verdicts[want]++
		}
	}
	if min(verdicts[true], verdicts[false]) < 4000 {
		t.Errorf("too few spans of one verdict: %v", verdicts)
	}
}

func TestAllowingAllocatesNothing(t *testing.T) {
	g := NewGuard(false)
	g.SetPolicy(policy(writes(shop, "a"), writes(etcd, "a")))
	c, k, a := g.Caller(named(""), "", "s3cret-app"), key(shop, "a"), &kv.Response{}
	for _, q := range []*kv.Request{
		{Read: &kv.Read{Keys: []kv.Key{k}}},
		{Scan: &kv.Scan{Span: kv.Span{Start: k, End: key(shop, "b")}}},
		{Commit: &kv.Commit{Writes: []kv.Write{{Key: k}}}},
		putUnder(key(etcd, "a"), "", 0),
	} {
		n := testing.AllocsPerRun(100, func() {
			r := c.Rights()
			if _, err := r.Review(Permit{r, q, etcd.ID}, a, r.Request(q, etcd.ID)); err != nil {
				t.Fatal(err)
			}
		})
		if n != 0 {
			t.Errorf("%v allocations for %+v", n, q)
		}
	}
}

func BenchmarkKey(b *testing.B) {
	k := key(shop, "orders/000000001")
	for name, r := range map[string]*Rights{"admin": adminRights, "keyspace": rightsWith(reads(shop, "")), "prefix": rightsWith(reads(shop, "orders/"))} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if err := r.Key(kv.VerbRead, k); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
