package httpapi

import (
	"fmt"
	"net/url"
	"slices"
	"strconv"

	"github.com/kvd-db/kvd/kv"
)

func boundsAndClaims(admin caller) {
	s := admin.user("bounds", writes("shop", "bounds/own"), reads("shop", "bounds/shown"))
	for range 2 { // the repetition is out of bounds, and still gets the first response
		s.equal(s.must("POST", "shop/add-if/bounds/own?at_most=0", "", "Idempotency-Key", "k").get("sum"), 1)
	}
	failed := s.fails("412 expectation_failed", "POST", "shop/add-if/bounds/own?at_least=2&delta=-2", "")
	s.equal([]string{failed.get("error.key"), failed.get("error.actual.key"), failed.get("error.actual.value")}, "[bounds/own bounds/own 1]")
	const bounded = `{"key":"bounds/own","add":-1,"expect":{"between":{"at_least":1}}}`
	for _, bad := range [][2]string{
		{"add-if/bounds/own", `{"at_least":null}`},
		{"add-if/bounds/own", `{"at_least":2,"at_most":1}`},
		{"commit", `{"writes":[` + bounded + `,` + bounded + `]}`},
		{"commit", `{"writes":[` + bounded + `],"priority":128}`},
		{"read", `{"for_update":true}`},
		{"read", `{"for_update":true,"keys":[{"key":"bounds/own"}],"priority":-129}`},
	} {
		s.fails("400 invalid", "POST", "shop/"+bad[0], bad[1])
	}
	s.fails("412 expectation_failed", "POST", "shop/commit", `{"writes":[{"key":"bounds/own","expect":{"between":{"at_least":2}}}]}`)
	s.fails("403 denied", "POST", "shop/commit", `{"writes":[{"key":"secret","expect":{"exists":false}},`+bounded+`]}`)
	s.must("POST", "shop/commit", `{"writes":[{"key":"bounds/shown","expect":{"exists":false}},{"key":"bounds/own","add":"0"}]}`)
	for range 2 { // the repetition finds its idempotency key used up, and still names the condition
		s.fails("412 expectation_failed", "PUT", "shop/keys/bounds/own", "2", "If-None-Match", "*", "Idempotency-Key", "unmet")
	}
	s.fails("403 denied", "POST", "shop/add-if/bounds/shown?at_least=0", "")
	s.fails("403 denied", "POST", "shop/read?for_update", `{"keys":[{"key":"bounds/shown"}]}`)
	s.equal(s.must("POST", "shop/read?for_update", `{"keys":[{"key":"bounds/own"}]}`).get("pairs.0.value"), 1)
}

func largeRanges(admin caller) {
	s := admin.user("tenant", writes("shop", "tenant/a/"))
	admin.must("PUT", "shop/keys/tenant/b/1", "kept")
	s.must("PUT", "shop/keys/tenant/a/1", "one")
	s.must("PUT", "shop/keys/tenant/a/2", "two")
	size := s.must("GET", "shop/size?prefix=tenant/a/", "")
	s.equal([]string{size.get("keys"), size.get("bytes")}, "[2 26]")
	s.fails("403 denied", "GET", "shop/size?prefix=tenant/", "")
	s.fails("403 denied", "POST", "shop/delete-batch?prefix=tenant/", "")
	for range 2 { // the repetition gets the count of the first
		s.equal(s.must("POST", "shop/delete-batch?prefix=tenant/a/", "", "Idempotency-Key", "k").get("deleted"), 2)
	}
	s.equal(admin.must("GET", "shop/size?prefix=tenant/", "").get("keys"), 1)
}

func catalog(admin caller) {
	s := admin.user("catalog", writes("shop", "catalog/"))
	s.fails("403 denied", "POST", "_keyspaces?name=listed", "")
	s.fails("400 invalid", "POST", "_keyspaces?name=_requests&scheme=hash&buckets=1", "")
	for _, bad := range []string{"", "name=a/b", "name=x&scheme=hash", "name=x&buckets=2", "name=x&scheme=tree", "name=x&retention=1s"} {
		admin.fails("400 invalid", "POST", "_keyspaces?"+bad, "")
	}
	admin.must("POST", "_keyspaces", `{"name":"listed","split_at":[{"key":"m"}],"retention":"2h"}`)
	admin.fails("409 exists", "POST", "_keyspaces?name=listed", "")
	all := s.must("GET", "_keyspaces", "")
	s.equal(all.each("keyspaces", "retention")[slices.Index(all.each("keyspaces", "name"), any("listed"))], "7200s")
}

// printedForms passes a version and a lease as Go and kvcli print them.
func printedForms(s caller) {
	version := kv.Timestamp(result[uint64](s)(strconv.ParseUint(s.must("PUT", "shop/keys/printed", "1").get("timestamp"), 10, 64)))
	s.must("PUT", "shop/keys/printed", "2", "If-Match", version.String())
	s.equal(s.must("GET", "shop/keys/printed?at="+url.QueryEscape(version.String()), "").text, 1)
	s.fails("400 invalid", "GET", "shop/keys/printed?at=1@x", "")
	id := result[int64](s)(strconv.ParseInt(s.lease(), 10, 64))
	s.equal(s.must("GET", fmt.Sprintf("_leases/%#x", id), "").get("id"), id)
}
