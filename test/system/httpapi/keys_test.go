package httpapi

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestAPI shares one cluster among its cases. Each has keys and users of its own.
func TestAPI(t *testing.T) {
	s := newCaller(t, cluster.StartSecure(t, 3, "--drain-timeout", "40s"))
	s.ok(s.admin.Admin().CreateKeyspace(s.ctx, "shop", client.ByRange([]byte("bank/m"), []byte("page/3"), []byte("watch/m"))))
	s.ok(s.admin.Admin().CreateKeyspace(s.ctx, "hashed", client.ByHash(3)))
	s.lease() // creates the keyspace _leases, so that it can be granted
	cases := map[string]func(caller){
		"RawValues": rawValues, "Conditions": conditions, "Pages": pages, "RecreatedKeyspace": recreatedKeyspace, "TTLs": ttls,
		"BadRequests": badRequests, "Transactions": transactions, "RangesOfHashKeyspace": rangesOfHashKeyspace, "IdempotencyKeys": idempotencyKeys,
		"Contention": contention, "Watches": watches, "Leases": leases, "Locks": locks, "Holders": holders, "Groups": groups, "Grants": grants, "Revocation": revocation,
		"LeaseOwners": leaseOwners, "UnknownCallers": unknownCallers, "Quota": quota, "DroppedKeepsKey": droppedKeepsKey, "GRPC": overGRPC,
		"BlankArguments": blankArguments, "KeySpellings": keySpellings, "MalformedKeepsKey": malformedKeepsKey, "KeyspaceIDs": keyspaceIDs, "Releases": releases,
		"RetryOverHTTP": retryOverHTTP, "RetryOverGRPC": retryOverGRPC, "RetryTokens": retryTokens, "EqualAges": equalAges,
		"BoundsAndClaims": boundsAndClaims, "Catalog": catalog, "PrintedForms": printedForms,
		"Placeholders": placeholders, "WeakETags": weakETags, "Readiness": readiness, "BothProtocols": bothProtocols,
		"MisusedPageTokens": misusedPageTokens, "OutdatedReadComesFirst": outdatedReadComesFirst, "BlankFieldsOverGRPC": blankFieldsOverGRPC,
		"CallsBesideWatches": callsBesideWatches, "ForwardedCalls": forwardedCalls, "LargeRanges": largeRanges,
	}
	ran := 0
	t.Run("calls", func(t *testing.T) {
		for name, test := range cases {
			t.Run(name, func(t *testing.T) {
				ran++
				t.Parallel()
				test(s.in(t))
			})
		}
	})
	t.Run("Failover", func(t *testing.T) { failover(s.in(t)) })
	if unused := s.file.unused(); ran == len(cases) && len(unused) > 0 {
		t.Errorf("no test has used these operations of the OpenAPI file: %v", unused)
	}
}

// forwardedCalls checks that a node names another only if it has forwarded the call. A client would
// otherwise leave a nearby follower that serves its reads.
func forwardedCalls(s caller) {
	const path = "default/keys/forwarded"
	at := s.must("PUT", path, "v").get("timestamp")
	s.cluster.Eventually(s, "a follower that names the leader only for the present", func() error {
		for _, n := range s.nodes {
			named := func(path string) string { return s.only(n).must("GET", path, "").Header.Get("Kvd-Leader") }
			leader := named(path)
			known := slices.ContainsFunc(s.nodes, func(o *cluster.Node) bool { return o != n && o.Address == leader })
			if known && named(path+"?at="+at) == "" && named(path) == leader {
				return nil
			}
		}
		return errors.New("no follower has served the read of the past without naming a node")
	})
}

func rawValues(s caller) {
	const page = "<html><script>alert(1)</script>\xff\x00"
	for _, key := range []string{"raw/a", "raw//a", "raw/../a", "raw/a/", "raw/ +%?#é", "raw/\xff\x00"} {
		path := "shop/keys/" + strings.ReplaceAll(url.PathEscape(key), "%2F", "/")
		put := s.must("PUT", path, page+key, "Content-Type", "text/html")
		got := s.must("GET", "shop/keys/"+url.PathEscape(key), "")
		s.equal(got.text, page+key)
		s.equal(got.Header.Get("ETag"), put.Header.Get("ETag"))
		s.equal(got.Header.Get("Content-Type")+" "+got.Header.Get("Content-Disposition"), "application/octet-stream attachment")
		p, err := s.admin.In("shop").Get(s.ctx, []byte(key))
		s.ok(err)
		s.equal(fmt.Sprintf(`"%d"`, uint64(p.Version)), put.Header.Get("ETag"))
	}
	old := s.must("PUT", "shop/keys/raw/a", "").get("timestamp")
	s.must("PUT", "shop/keys/raw/a", "new")
	s.equal(s.must("GET", "shop/keys/raw/a?at="+old, "").text, "")
	s.equal(s.must("HEAD", "shop/keys/raw/a", "").ContentLength, 3)
	read := s.must("POST", "shop/read", `{"keys":[{"key_base64":"cmF3L/8A"},{"key":"raw/a"},{"key":"raw/none"}],"at":"`+old+`"}`)
	s.equal(read.each("pairs", "key_base64"), "[cmF3L/8A <nil> <nil>]")
	s.equal(read.each("pairs", "value"), "[<nil>  <nil>]") // base64, empty and absent
	s.must("DELETE", "shop/keys/raw/a", "")
	s.fails("404 key_not_found", "GET", "shop/keys/raw/a", "")
	s.fails("404 not_found", "GET", "nowhere/keys/raw/a", "")

	for _, size := range []int{10, 300 << 10} { // without a length, as from a pipe
		value := strings.Repeat("x", size)
		s.ok(s.read(s.open("PUT", "shop/keys/raw/piped", io.MultiReader(strings.NewReader(value))), value).is(http.StatusOK))
		s.equal(s.must("GET", "shop/keys/raw/piped", "").text, value)
	}
}

func conditions(s caller) {
	const key = "shop/keys/cond"
	s.fails("412 expectation_failed", "PUT", key, "0", "If-Match", "*")
	first := s.must("PUT", key, "1", "If-None-Match", "*").Header.Get("ETag")
	s.equal(s.fails("412 expectation_failed", "PUT", key, "2", "If-None-Match", "*").get("error.actual.value"), "1")
	s.ok(s.send("GET", key, "", "If-None-Match", `"1", `+first).is(http.StatusNotModified))
	var racing []func() reply
	for range 6 {
		racing = append(racing, s.later("PUT", key, "2", "If-Match", first))
	}
	var statuses []int
	for _, wait := range racing {
		statuses = append(statuses, wait().StatusCode)
	}
	s.equal(slices.Sorted(slices.Values(statuses)), "[200 412 412 412 412 412]")
	s.fails("412 expectation_failed", "GET", key, "", "If-Match", first)
	s.fails("412 expectation_failed", "DELETE", key, "", "If-Match", first)
	s.must("DELETE", key, "", "If-Match", s.must("GET", key, "", "If-None-Match", first).Header.Get("ETag"))
	s.fails("404 key_not_found", "GET", key, "")
}

// all follows the page tokens, and calls between after each page.
func (s caller) all(path, list, field string, between func()) (items []any) {
	s.Helper()
	for token := ""; token != "<nil>"; between() {
		r := s.must("GET", path+"&page_token="+token, "")
		items, token = append(items, r.each(list, field)...), r.get("next_page_token")
	}
	return items
}

func pages(s caller) {
	for _, ks := range []string{"shop", "hashed"} {
		fill := func() {
			s.must("POST", ks+"/commit", `{"writes":[{"delete_range":{"prefix":"page/"}},{"key":"page/1","value":"a"},{"key":"page/2/x","value":"b"},
				{"key":"page/2/y","value":"c"},{"key":"page/4","value":"d"},{"key":"page/5/x","value":"e"}]}`)
		}
		remove := func() { s.must("DELETE", ks+"/keys?prefix=page/", "") } // later pages must not see this
		for query, want := range map[string]string{
			"keys?prefix=page/&limit=2":                               "[page/1 page/2/x page/2/y page/4 page/5/x]",
			"keys?prefix=page/&limit=2&reverse&end=page/5":            "[page/4 page/2/y page/2/x page/1]",
			"keys?start=page/4&end=page/1":                            "[]",
			"list?prefix=page/&limit=1":                               "[page/1 page/2/ page/4 page/5/]",
			"list?prefix=page/&limit=3&reverse&delimiter=/&keys_only": "[page/5/ page/4 page/2/ page/1]",
		} {
			fill()
			s.equal(s.all(ks+"/"+query, map[byte]string{'k': "pairs", 'l': "entries"}[query[0]], "key", remove), want)
		}
		fill()
		count := s.must("GET", ks+"/count?prefix=page/2", "")
		s.equal(count.get("count"), 2)
		remove()
		s.equal(s.must("POST", ks+"/scan", `{"prefix":"page/2","at":"`+count.get("read_timestamp")+`"}`).each("pairs", "value"), "[b c]")
		s.equal(s.must("GET", ks+"/count?prefix=page/", "").get("count"), 0)
	}
	s.must("PUT", "shop/keys/history", "1")
	s.must("DELETE", "shop/keys/history", "")
	s.must("PUT", "shop/keys/history", "2")
	s.equal(s.all("shop/history/history?limit=1", "versions", "value", func() {}), "[2 <nil> 1]")

	for i := range 3 {
		s.must("PUT", fmt.Sprint("shop/keys/large/", i), strings.Repeat("v", 600<<10))
	}
	s.equal(s.must("GET", "shop/keys?prefix=large/", "").each("pairs", "key"), "[large/0 large/1]")
}

// recreatedKeyspace shows that no node is misled by the keyspace that it remembers.
func recreatedKeyspace(s caller) {
	create := func() {
		s.ok(s.admin.Admin().CreateKeyspace(s.ctx, "again", client.ByRange()))
		_, err := s.admin.In("again").Put(s.ctx, []byte("a"), []byte("1"))
		s.ok(err)
	}
	create()
	for _, key := range []string{"b", "c", "d"} { // each node learns of the keyspace
		s.must("PUT", "again/keys/"+key, "1")
	}
	token := s.must("GET", "again/keys?limit=1", "").get("next_page_token")
	states := func(s caller) (all []string) {
		all = append(all, s.must("POST", "again/read", `{"keys":[{"key":"a"}]}`).state())
		for _, path := range []string{"keys", "list", "count"} {
			all = append(all, s.must("GET", "again/"+path, "").state())
		}
		return all
	}
	// The key b exists only in the old keyspace, so the new one has no change to conflict with.
	const rest = `"reads":[{"key":"b"}],"writes":[{"key":"copy-of-b","value":"1"}]}`
	old := states(s)
	applied := `{"idempotency_key":"before-the-drop",` + old[0] + rest
	first := s.must("POST", "again/commit", applied)
	s.ok(s.admin.Admin().DropKeyspace(s.ctx, "again"))
	create()
	for i, n := range s.nodes {
		if i == 1 { // this node learns of the new keyspace from a commit
			s.only(n).must("POST", "again/commit", `{`+states(s.only(s.nodes[0]))[0]+`"reads":[{"key":"b"}],"writes":[{"key":"b","delete":true}]}`)
		}
		s.cluster.Eventually(s, "the new keyspace", func() error {
			r := s.only(n).must("GET", "again/keys", "")
			if got := fmt.Sprint(r.each("pairs", "key")); got != "[a]" { // a drop waits only 3 s for the seal (rule Q10)
				return fmt.Errorf("the keys are %s", got)
			}
			return nil
		})
	}
	s.fails("400 invalid", "GET", "again/keys?page_token="+token, "")
	for _, state := range old {
		s.fails("404 not_found", "POST", "again/commit", `{`+state+rest)
	}
	s.equal(s.must("POST", "again/commit", applied).text, first.text)
	s.fails("404 key_not_found", "GET", "again/keys/copy-of-b", "")
	s.fails("400 invalid", "POST", "again/commit", `{`+s.must("POST", "shop/read", "").state()+rest)
}

func ttls(s caller) {
	expiry := func(key string) string { return s.must("GET", "shop/ttl/"+key, "").get("expires_at") }
	s.must("PUT", "shop/keys/ttl/a?ttl=1d", "1")
	first := expiry("ttl/a")
	s.must("PUT", "shop/keys/ttl/a?keep_ttl", "2")
	s.equal(expiry("ttl/a"), first)
	s.must("PUT", "shop/ttl/ttl/a?ttl=2d", "")
	if later := expiry("ttl/a"); first == "<nil>" || later <= first {
		s.Errorf("the key expired at %s, and at %s after its renewal", first, later)
	}
	s.must("PUT", "shop/keys/ttl/a", "3")
	s.equal(expiry("ttl/a"), "<nil>")
	s.fails("404 key_not_found", "GET", "shop/ttl/ttl/none", "")
	s.fails("404 key_not_found", "PUT", "shop/ttl/ttl/none?ttl=1h", "")

	s.equal(s.must("POST", "shop/counters/ttl/n?ttl=1h&keep_ttl", "").get("sum"), 1)
	first = expiry("ttl/n")
	s.equal(s.must("POST", "shop/counters/ttl/n", `{"delta":"-5","ttl":"1h","keep_ttl":true}`, "Idempotency-Key", "ttl").get("sum"), -4)
	s.equal(expiry("ttl/n"), first)
	s.must("POST", "shop/counters/ttl/n", "")
	s.must("POST", "shop/commit", `{"writes":[{"key":"ttl/n","add":"1"}]}`)
	s.equal(s.must("GET", "shop/keys?prefix=ttl/n&with_expiry", "").get("pairs.0.expires_at"), first)
	s.equal(s.must("POST", "shop/read", `{"keys":[{"key":"ttl/n"}],"with_expiry":true}`).get("pairs.0.expires_at"), first)
	s.fails("400 invalid", "POST", "shop/counters/ttl/n?no_ttl&ttl=1h", "")
	s.must("POST", "shop/counters/ttl/n?no_ttl", "")
	s.equal(expiry("ttl/n"), "<nil>")

	s.must("PUT", "shop/keys/ttl/short?ttl=1ms", "1")
	s.gone("ttl/short")
}

func badRequests(s caller) {
	s.fails("404 invalid", "GET", "shop/key/a", "")
	s.equal(s.fails("405 invalid", "POST", "shop/keys/bad", "").Header.Get("Allow"), "GET, HEAD, PUT, DELETE")
	for _, line := range []string{
		"GET shop/keys/", "GET shop/keys/bad?tll=1s", "PUT shop/keys/bad?ttl=10", "PUT shop/keys/bad?ttl=0s", "PUT shop/keys/bad?ttl=1s&ttl=2s",
		"PUT shop/keys/bad?value=x", "GET shop/keys?limit=-1", "GET shop/keys?page_token=x", "GET shop/keys?timeout=soon", "GET shop/keys?a;b",
		"DELETE shop/keys", "DELETE shop/keys?prefix=", "DELETE shop/keys?prefix=bad&all", "GET shop/watch?initial&after=1", "GET shop/watch?resume_token=x",
		"GET shop/watch?start=b&end=a", "POST _locks/bad", "POST _locks/bad?lease=1&wait=-1s", "POST _leases", "POST _outcome", "POST _outcome?commit_token=x",
		"POST shop/commit", "PUT shop/ttl/bad", "GET %ff/keys/a",
	} {
		method, path, _ := strings.Cut(line, " ")
		s.fails("400 invalid", method, path, "")
	}
	for _, body := range []string{
		`[`, `{"writes":[{"key":"bad","value":"1"}]} {}`, `{"writes":[{"key":"bad","vaule":"1"}]}`, `{"writes":[{"key":"bad","value":1}]}`,
		`{"writes":[{"key":"bad"}]}`, `{"writes":[{"key":"bad","value":"1","delete":true}]}`, `{"writes":[{"key":"bad","delete":false}]}`,
		`{"writes":[{"key":"bad","delete":true,"ttl":"1s"}]}`, `{"writes":[{"key":"bad","value":"\ud800"}]}`, "{\"writes\":[{\"key\":\"bad\",\"value\":\"\xff\"}]}",
		`{"writes":[{"value":"1"}]}`, `{"writes":[{"key":"bad","value":"1","expect":{}}]}`, `{"fences":[{"key":"bad"}]}`,
		`{"reads":[{"key":"bad"}],"writes":[{"key":"bad","value":"1"}]}`, `{"read_timestamp":471418508635537408,"writes":[{"key":"bad","value":"1"}]}`,
	} {
		s.fails("400 invalid", "POST", "shop/commit", body)
	}
	s.fails("400 invalid", "PUT", "shop/keys/bad", "1", "If-Match", `"1", "2"`)
	s.fails("400 invalid", "PUT", "shop/keys/bad", "1", "If-None-Match", `"1"`)
	s.fails("400 invalid", "PUT", "shop/keys/bad", "1", "Content-Encoding", "gzip")
	s.fails("400 invalid", "POST", "shop/counters/bad", "", "If-Match", "*")
	s.fails("400 future", "GET", "shop/keys/bad?at=9000000000000000000", "")
	s.fails("413 limit", "PUT", "shop/keys/"+strings.Repeat("k", kv.KeyBytesMax+1), "1")
	s.fails("413 limit", "PUT", "shop/keys/bad", "1", "Idempotency-Key", strings.Repeat("k", 257))
	s.fails("413 limit", "PUT", "shop/keys/bad", strings.Repeat("v", kv.ValueBytesMax+1))
	s.fails("404 key_not_found", "GET", "shop/keys/bad", "")
}
