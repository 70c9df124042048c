package access

import (
	"bytes"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

func entry(e kv.Expiry) kv.Write {
	k, v := e.Encode()
	return kv.Write{Kind: kv.WritePut, Key: index.FullKey(k), Value: v}
}

func TestEntriesOfIndex(t *testing.T) {
	r, mine := rightsWith(writes(shop, ""), writes(hashed, "a"), reads(hashed, "r"), writes(etcd, ""), writes(index, "")), key(hashed, "a")
	good := entry(kv.Expiry{Key: mine, TTL: time.Hour})
	for _, w := range []kv.Write{good, entry(kv.Expiry{Key: mine, Lease: 1}), {Kind: kv.WriteDelete, Key: good.Key}} {
		expect(t, "a writer", r.write(&w), allowed)
		expect(t, "a reader", rightsWith(reads(hashed, "")).write(&w), kv.Denied)
	}
	for name, w := range map[string]kv.Write{
		"a key that is only read": entry(kv.Expiry{Key: key(hashed, "r")}),
		"an entry":                entry(kv.Expiry{Key: good.Key}),
		"an empty key":            entry(kv.Expiry{Key: key(shop, "")}),
		"a key that is too long":  entry(kv.Expiry{Key: key(shop, strings.Repeat("k", kv.KeyBytesMax+1))}),
		"a wrong bucket":          entry(kv.Expiry{Key: kv.MakeHashKey(hashed.ID, 999, []byte("a"))}),
		"a revisioned key":        entry(kv.Expiry{Key: key(etcd, "a")}),
		"no such shard":           entry(kv.Expiry{Key: mine, Shard: kv.ExpiryShards}),
		"a lease with a time":     entry(kv.Expiry{Key: mine, Lease: 1, TTL: time.Hour}),
		"an end that overflows":   entry(kv.Expiry{Key: mine, Version: math.MaxUint64, TTL: time.Hour}),
		"an end among locators":   entry(kv.Expiry{Key: mine, Version: kv.ExpiryDueReserved, TTL: time.Hour}),
		"a locator":               entry(kv.Expiry{Key: mine, Due: kv.ExpiryDueReserved}),
		"a deleted locator":       {Kind: kv.WriteDelete, Key: entry(kv.Expiry{Due: kv.ExpiryDueReserved + 1}).Key},
		"lease 0":                 {Kind: kv.WritePut, Key: bytes.Replace(good.Key, []byte("t"), []byte("l"), 1), Value: good.Value},
		"no entry":                {Kind: kv.WritePut, Key: good.Key, Value: []byte("x")},
		"an add":                  {Kind: kv.WriteAdd, Key: good.Key, Value: good.Value},
		"a condition":             {Kind: kv.WriteDelete, Key: good.Key, Expect: kv.Expect{Kind: kv.ExpectAbsent}},
	} {
		expect(t, name, r.write(&w), kv.Denied)
	}
	expect(t, "the lifetime of a readable key", r.Message(&kvpb.LifetimeRequest{FullKey: key(hashed, "r")}), allowed)
	expect(t, "the lifetime of another key", r.Message(&kvpb.LifetimeRequest{FullKey: key(hashed, "x")}), kv.Denied)
	expect(t, "the lifetime of no key", r.Message(&kvpb.LifetimeRequest{}), kv.Denied)
	expect(t, "a scan", r.Span(kv.VerbRead, index.Span()), kv.Denied)
	for user, want := range map[string]bool{"r": true, "x": false} {
		w := entry(kv.Expiry{Key: key(hashed, user), ID: kv.TxID{1}})
		if row, ok := r.Entry(kv.Row{Key: w.Key, Value: w.Value}); ok != want || ok && !bytes.Equal(row.Key, good.Key) {
			t.Errorf("the entry about %q is shown %v, as %x", user, ok, row.Key)
		}
	}
}

func putUnder(k kv.Key, value string, l kv.LeaseID) *kv.Request {
	put := &kv.RevisionPut{Key: k, Value: []byte(value), Lease: l}
	return &kv.Request{Revisioned: &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{{Put: put}}}}}
}

func TestLeasesHaveOwners(t *testing.T) {
	r := rightsWith(writes(etcd, "a"))
	grant := &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{}}}
	r.NameLease(grant, etcd.ID)
	own, other := grant.Lease.Grant.ID, leaseTag("eve")|7
	for l, want := range map[kv.LeaseID]kv.Kind{own: allowed, other: kv.Denied} {
		for name, q := range map[string]*kv.LeaseRequest{
			"grant": {Grant: &kv.LeaseGrant{ID: l}}, "revoke": {Revoke: l}, "renew": {Renew: []kv.LeaseID{own, l}}, "look": {Look: &kv.LeaseLook{ID: l}},
		} {
			expect(t, name, r.leaseRequest(q, etcd.ID), want)
			expect(t, name+" among kvd's own", r.leaseRequest(q, leases.ID), want)
			expect(t, name+" with the whole keyspace", rightsWith(writes(etcd, "")).leaseRequest(q, etcd.ID), allowed)
			expect(t, name+" without a grant", rightsWith(reads(shop, "")).leaseRequest(q, leases.ID), kv.Denied)
		}
		mark := leases.FullKey(kv.ExpiryMark(l))
		expect(t, "a key under it", r.Request(putUnder(key(etcd, "a"), "v", l), etcd.ID), want)
		expect(t, "its mark", r.Request(putUnder(mark, "", own), leases.ID), want)
		expect(t, "a mark with a value", r.Request(putUnder(mark, "v", l), leases.ID), kv.Denied)
	}
	list := &kv.RevisedAnswer{Leases: []kv.LeaseState{{ID: other}, {ID: own, Keys: []kv.Key{key(etcd, "x"), key(etcd, "a")}}}}
	a, _ := r.Review(Permit{r, &kv.Request{}, etcd.ID}, &kv.Response{Revisioned: list}, nil)
	if got := a.Revisioned.Leases; len(got) != 1 || len(got[0].Keys) != 1 || !bytes.Equal(got[0].Keys[0], key(etcd, "a")) {
		t.Errorf("a list shows %v", got)
	}
}
