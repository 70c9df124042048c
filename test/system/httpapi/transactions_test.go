package httpapi

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

func transactions(s caller) {
	s.must("POST", "shop/commit", `{"writes":[{"key":"bank/a","value":"100"},{"key":"bank/z","value":"100"}]}`)
	const both = `[{"key":"bank/a"},{"key":"bank/z"}]`
	now := func() string { return s.must("POST", "shop/read", `{"keys":`+both+`}`).state() }
	commit := func(at, rest string) string { return `{` + at + rest + `}` }

	at := now()
	done := s.must("POST", "shop/commit", commit(at, `"reads":`+both+`,"writes":[{"key":"bank/a","value":"90"},{"key":"bank/z","add":"10"},{"keyspace":"hashed","key":"bank","value":"log"}]`))
	after := s.must("POST", "shop/read", `{"keys":[{"key":"bank/a"},{"keyspace":"hashed","key":"bank"},{"key":"bank/z"}]}`)
	s.equal(after.each("pairs", "value"), "[90 log 110]")
	s.equal(after.each("pairs", "version"), []string{done.get("timestamp"), done.get("timestamp"), done.get("timestamp")})

	// Write skew: the key that changed is only read. Left out, the same read does not conflict.
	const write = `"writes":[{"key":"bank/b","value":"1"}]`
	s.equal(s.fails("409 conflict", "POST", "shop/commit", commit(at, `"reads":[{"key":"bank/z"}],`+write)).get("error.key"), "bank/z")
	s.fails("404 key_not_found", "GET", "shop/keys/bank/b", "")
	at, before := now(), at
	s.must("POST", "shop/commit", commit(before, write))

	// bank/b is a phantom for a read, a scan and a range deletion that began before it.
	for _, read := range []string{`"reads":[{"key":"bank/b"}],`, `"ranges":[{"prefix":"bank/"}],`} {
		s.fails("409 conflict", "POST", "shop/commit", commit(at, read+`"writes":[{"key":"bank/y","value":"1"}]`))
	}
	s.fails("409 conflict", "POST", "shop/commit", commit(at, `"writes":[{"delete_range":{"prefix":"bank/"}}]`))

	s.fails("412 expectation_failed", "POST", "shop/commit", `{"writes":[{"key":"bank/a","delete":true},{"key":"bank/z","expect":{"value":"100"}}]}`)
	s.must("POST", "shop/commit", `{"writes":[{"key":"bank/a","delete":true,"expect":{"value":"90"}},{"key":"bank/c","expect":{"version":"0"}}]}`)
	s.equal(s.must("GET", "shop/keys?prefix=bank/", "").each("pairs", "key"), "[bank/b bank/z]")
}

func rangesOfHashKeyspace(s caller) {
	for i := range 6 { // the new keys fall into different buckets
		at := s.must("GET", "hashed/keys?prefix=rooms/", "").state()
		commit := `{` + at + `"ranges":[{"prefix":"rooms/"}],"writes":[{"key":"rooms-free","value":"1"}]}`
		s.must("POST", "hashed/commit", commit)
		s.must("PUT", fmt.Sprint("hashed/keys/rooms/", i), "1")
		s.fails("409 conflict", "POST", "hashed/commit", commit)
	}
}

func idempotencyKeys(s caller) {
	var racing []func() reply
	for range 6 {
		racing = append(racing, s.later("POST", "shop/counters/once/n?delta=5", "", "Idempotency-Key", "add"))
	}
	first := racing[0]()
	s.ok(first.is(http.StatusOK))
	for _, wait := range racing[1:] {
		s.equal(wait().text, first.text)
	}
	_, err := s.admin.In(kv.KeyspaceRequests).Admin().Split(s.ctx, []byte{0x80}) // records follow their keys
	s.ok(err)
	s.equal(s.must("POST", "shop/counters/once/n", "").get("sum"), 6)
	s.equal(s.must("POST", "shop/counters/once/n?delta=5", "", "Idempotency-Key", "add").text, first.text)
	s.fails("400 invalid", "POST", "shop/counters/once/n?delta=6", "", "Idempotency-Key", "add")
	s.equal(s.must("POST", "_outcome", `{"idempotency_key":"add"}`).get("timestamp"), first.get("timestamp"))

	// A repeated transaction conflicts with itself, and a repeated creation finds its own key.
	at := s.must("POST", "shop/read", "").state()
	commit := `{` + at + `"reads":[{"key":"once/n"}],"writes":[{"key":"once/n","add":"1"}],"idempotency_key":"tx"}`
	s.equal(s.must("POST", "shop/commit", commit).text, s.must("POST", "shop/commit", commit).text)
	s.equal(s.must("GET", "shop/keys/once/n", "").text, 7)
	create := []string{"Idempotency-Key", "create", "If-None-Match", "*"}
	s.equal(s.must("PUT", "shop/keys/once/k", "1", create...).text, s.must("PUT", "shop/keys/once/k", "1", create...).text)

	// Once a caller has been told that a write failed, a late duplicate must not apply it.
	create[1] = "late"
	s.fails("412 expectation_failed", "PUT", "shop/keys/once/k", "2", create...)
	s.must("DELETE", "shop/keys/once/k", "")
	s.fails("409 aborted", "PUT", "shop/keys/once/k", "2", create...)
	s.equal(s.must("POST", "_outcome?idempotency_key=asked", "").get("committed"), false)
	s.fails("409 aborted", "PUT", "shop/keys/once/k", "3", "Idempotency-Key", "asked")
	s.fails("404 key_not_found", "GET", "shop/keys/once/k", "")
}

// contention runs transactions that compete for keys in two partitions. Those that lose must fail
// with a conflict, whichever of their keys decided that.
func contention(s caller) {
	won := 0
	for round := range 8 {
		at := s.must("POST", "shop/read", "").state()
		var racing []func() reply
		for i := range 6 {
			racing = append(racing, s.later("POST", "shop/commit", `{`+at+`"reads":[{"key":"a-hot"},{"key":"z-hot"}],
				"writes":[{"key":"a-hot","add":"1"},{"key":"z-hot","add":"1"}]}`, "Idempotency-Key", fmt.Sprint("hot", round, "-", i)))
		}
		for _, wait := range racing {
			if r := wait(); r.StatusCode == http.StatusOK {
				won++
			} else {
				s.equal(r.get("error.kind")+" "+r.get("error.key_base64"), "conflict <nil>")
			}
		}
		if won > round+1 {
			s.Fatalf("%d transactions have committed in %d rounds", won, round+1)
		}
	}
	s.equal(s.must("POST", "shop/counters/z-hot?delta=0", "").get("sum"), won)
}

func watches(s caller) {
	s.must("PUT", "shop/keys/watch/a", "0")
	next, stream := s.stream("GET", "shop/watch?prefix=watch/&initial&prev", "")
	s.equal(next().each("events", "value"), "[0]")
	s.equal(next().get("events"), "[]")
	done := s.must("POST", "shop/commit", `{"writes":[{"key":"watch/z","value_base64":"/w=="},{"key":"watch/a","delete":true},{"key":"watcher","value":"x"}]}`)
	r := change(next)
	s.equal(r.each("events", "key"), "[watch/a watch/z]")
	s.equal([]string{r.get("events.0.deleted"), r.get("events.0.prev.value"), r.get("events.1.value_base64"), r.get("timestamp")}, []string{"true", "0", "/w==", done.get("timestamp")})
	s.ok(stream.Close())

	large := strings.Repeat("v", 300<<10)
	s.must("POST", "shop/commit", `{"writes":[{"key":"watch/1","value":"`+large+`"},{"key":"watch/2","value":"\u2028\n"}]}`)
	next, _ = s.stream("POST", "shop/watch", `{"prefix":"watch/","resume_token":"`+r.get("resume_token")+`"}`)
	r = change(next)
	s.equal(fmt.Sprint(r.each("events", "key"), r.get("resume_token")), "[watch/1]<nil>") // the transaction continues
	r = next()
	s.equal(r.get("events.0.value"), "\u2028\n")
	s.equal(strings.HasPrefix(r.get("resume_token"), "w1."), true)
}

// failover stops a node in the middle of a transaction, a watch and the wait for a lock.
func failover(s caller) {
	leaving, others := s.only(s.nodes[0]), s.only(s.nodes[1:]...)
	holder, waiter := s.lease(), s.lease()
	s.must("POST", "_locks/failover?lease="+holder, "")
	at := leaving.must("POST", "shop/read", `{"keys":[{"key":"failover"}]}`).state()
	next, _ := leaving.stream("GET", "shop/watch?prefix=failover", "")
	token := next().get("resume_token")
	waiting := leaving.waitForLock("failover", waiter)

	s.nodes[0].Terminate(s)
	s.equal(change(next).get("error.kind"), "unavailable")
	s.equal(waiting().get("error.kind"), "unavailable")
	s.equal(s.nodes[0].Wait(s), 0)
	if strings.Contains(s.nodes[0].Log(), "drain timed out") {
		s.Error("the node waited for its streams")
	}

	others.must("POST", "shop/commit", `{`+at+`"reads":[{"key":"failover"}],"writes":[{"key":"failover","value":"1"}],"idempotency_key":"failover"}`)
	next, _ = others.stream("GET", "shop/watch?prefix=failover&resume_token="+token, "")
	s.equal(change(next).each("events", "value"), "[1]")
	others.must("DELETE", "_leases/"+holder, "")
	s.equal(others.must("GET", "_locks/failover", "").get("lease"), waiter)
	s.equal(len(others.must("GET", "_nodes", "").each("nodes", "address")), 3)
}
