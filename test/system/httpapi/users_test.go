package httpapi

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

func grants(admin caller) {
	s := admin.user("app", writes("shop", "app/"), writes("hashed", "app/"), reads("shop", "shown/"))
	admin.must("PUT", "shop/keys/secret?ttl=1h", "hidden", "Idempotency-Key", "shared")
	s.must("PUT", "shop/keys/app/a?ttl=1h", "1", "Idempotency-Key", "shared") // each user has its own keys
	s.must("PUT", "hashed/keys/app/a?lease="+s.lease(), "1")
	for _, line := range []string{
		"GET shop/keys/app/a", "GET shop/keys?prefix=shown/", "GET hashed/keys?prefix=app/", "GET shop/count?prefix=app/", "GET shop/list?prefix=app/",
		"GET shop/history/app/a", "GET shop/ttl/app/a", "PUT shop/ttl/app/a?ttl=1h", "POST shop/counters/app/n?ttl=1h&keep_ttl", "POST shop/read",
		"DELETE hashed/keys?prefix=app/",
	} {
		method, path, _ := strings.Cut(line, " ")
		s.must(method, path, "")
	}
	for _, line := range []string{
		"GET shop/keys/secret", "GET shop/keys", "GET shop/keys?prefix=app", "GET hashed/keys", "GET shop/count", "GET shop/list", "GET shop/history/secret",
		"GET shop/ttl/secret", "PUT shop/ttl/shown/a?ttl=1h", "PUT shop/keys/shown/a", "DELETE shop/keys/secret", "DELETE shop/keys?all",
		"POST shop/counters/secret", "GET shop/watch", "GET shop/watch?initial&prefix=secret", "GET _requests/keys", "PUT _requests/keys/a",
		"GET _locks/job", "GET _groups/g/members", "GET _groups/g/leader", "GET _groups/g/watch/members", "GET _groups/g/watch/leader",
	} {
		method, path, _ := strings.Cut(line, " ")
		s.fails("403 denied", method, path, "")
	}
	at := s.must("POST", "shop/read", "").state()
	const own = `{"key":"app/b","value":"1"}`
	for i, rest := range []string{
		`"reads":[{"key":"secret"}],"writes":[` + own + `]`,
		`"ranges":[{"prefix":"sec"}],"writes":[` + own + `]`,
		`"fences":[{"key":"secret","token":"1"}],"writes":[` + own + `]`,
		`"writes":[` + own + `,{"key":"secret","expect":{"value":"guess"}}]`,
		`"writes":[` + own + `,{"keyspace":"default","key":"app/b","value":"1"}]`,
		`"writes":[` + own + `,{"delete_range":{"prefix":"sec"}}]`,
	} {
		body := `{` + at + rest + `}`
		s.fails("403 denied", "POST", "shop/commit", body)
		s.fails("403 denied", "POST", "shop/commit", body, "Idempotency-Key", fmt.Sprint("denied", i))
	}
	s.fails("403 denied", "POST", "shop/read", `{"keys":[{"key":"app/a"},{"key":"secret"}]}`)
	s.fails("404 key_not_found", "GET", "shop/keys/app/b", "")
	admin.equal(admin.must("GET", "shop/keys/secret", "").text, "hidden")

	reader := admin.user("reader", reads("shop", "shown/"))
	reader.fails("403 denied", "PUT", "shop/keys/shown/a", "1", "Idempotency-Key", "k")
	reader.fails("403 denied", "POST", "_outcome?idempotency_key=k", "")
	reader.fails("403 denied", "POST", "_leases?ttl=1m", "")
}

func revocation(admin caller) {
	granted := []client.Grant{writes("shop", "revoked/"), writes(kv.KeyspaceLeases, "locks/revoked/"), reads(kv.KeyspaceLeases, "groups/revoked/")}
	s := admin.user("revoked", granted...)
	done := s.must("PUT", "shop/keys/revoked/a", "1", "Idempotency-Key", "k")
	s.must("PUT", "shop/keys/revoked/b", "1")
	token := s.must("GET", "shop/keys?prefix=revoked/&limit=1", "").get("next_page_token")
	keys, _ := s.stream("GET", "shop/watch?prefix=revoked/", "")
	members, _ := s.stream("GET", "_groups/revoked/watch/members", "")
	members()
	admin.must("POST", "_locks/revoked?lease="+admin.lease(), "")
	waiting := s.waitForLock("revoked", s.lease())

	for _, g := range granted {
		s.ok(s.admin.Admin().Revoke(s.ctx, "revoked", g))
	}
	s.equal(change(keys).get("error.kind"), "denied")
	s.equal(members().get("error.kind"), "denied")
	s.equal(waiting().get("error.kind"), "denied")
	for _, n := range s.nodes {
		s.cluster.Eventually(s, "the revocation", func() error {
			return s.only(n).send("GET", "shop/keys?prefix=revoked/&page_token="+token, "").is(http.StatusForbidden)
		})
	}
	s.equal(s.must("PUT", "shop/keys/revoked/a", "1", "Idempotency-Key", "k").text, done.text) // an applied write is never denied
}

func leaseOwners(admin caller) {
	owner := admin.user("owner", writes("shop", "owner/"), writes(kv.KeyspaceLeases, "locks/owned/"))
	other := admin.user("other", writes("shop", "other/"), writes(kv.KeyspaceLeases, "locks/other/"))
	id := owner.lease()
	owner.must("PUT", "shop/keys/owner/a?lease="+id, "1")
	owner.must("POST", "_locks/owned?lease="+id, "")
	for _, line := range []string{"GET _leases/ID", "POST _leases/ID/renew", "DELETE _leases/ID", "PUT shop/keys/other/a?lease=ID", "POST _locks/other?lease=ID", "DELETE _locks/owned?lease=ID"} {
		method, path, _ := strings.Cut(strings.Replace(line, "ID", id, 1), " ")
		other.fails("403 denied", method, path, "")
	}
	other.equal(other.must("GET", "_leases", "").get("leases"), "[]")
	owner.equal(slices.Contains(owner.must("GET", "_leases", "").each("leases", "id"), any(id)), true)
	owner.must("DELETE", "_leases/"+id, "")
	owner.gone("owner/a")
}

func unknownCallers(admin caller) {
	nobody := admin.withCertificate("")
	refusal := nobody.fails("401 denied", "GET", "_nodes", "")
	admin.equal(refusal.Header.Get("WWW-Authenticate"), "Bearer")
	admin.equal(strings.HasSuffix(refusal.get("error.message"), "send the header Authorization: Bearer TOKEN"), true)
	nobody.fails("401 denied", "PUT", "shop/keys/unknown", "1", "Authorization", "Bearer wrong")
	admin.withCertificate("stranger").fails("401 denied", "GET", "shop/watch", "")
	admin.fails("401 denied", "GET", "_nodes", "", "Authorization", "Bearer wrong") // the token counts, not the certificate
	plain := nobody
	plain.tls = nil
	plain.fails("403 denied", "PUT", "shop/keys/unknown", "1")
	admin.fails("403 denied", "PUT", "shop/keys/unknown", "1", "Origin", "https://example.com") // a browser adds the certificate itself
	admin.fails("404 key_not_found", "GET", "shop/keys/unknown", "")
}

func quota(s caller) {
	s.ok(s.admin.Admin().CreateKeyspace(s.ctx, "small", client.ByRange()))
	s.must("PUT", "small/keys/a", strings.Repeat("v", 64<<10))
	add := func(key string) reply { return s.send("POST", "small/counters/n", "", "Idempotency-Key", "quota-"+key) }
	applied := add("applied")
	s.ok(applied.is(http.StatusOK))

	s.ok(s.admin.Admin().SetQuota(s.ctx, "small", 32<<10))
	s.cluster.Eventually(s, "the quota", func() error { return s.send("PUT", "small/keys/b", "1").is(http.StatusInsufficientStorage) })
	s.equal(add("applied").text, applied.text)
	s.ok(add("refused").is(http.StatusInsufficientStorage))
	s.ok(add("abandoned").is(http.StatusInsufficientStorage))
	s.equal(s.must("POST", "_outcome?idempotency_key=quota-abandoned", "").get("committed"), false)
	s.must("DELETE", "small/keys/a", "", "Idempotency-Key", "quota")

	// The refusal has left its key unused, and the request is then applied only once.
	s.ok(s.admin.Admin().SetQuota(s.ctx, "small", 0))
	for range s.nodes {
		s.cluster.Eventually(s, "the refused write", func() error { return add("refused").is(http.StatusOK) })
	}
	s.cluster.Eventually(s, "the abandoned write", func() error { return add("abandoned").is(http.StatusConflict) })
	s.equal(s.must("GET", "small/keys/n", "").text, 2)
}

// droppedKeepsKey writes through a node that still remembers a dropped keyspace.
func droppedKeepsKey(s caller) {
	s = s.only(s.nodes[0])
	s.ok(s.admin.Admin().CreateKeyspace(s.ctx, "brief", client.ByRange()))
	s.must("PUT", "brief/keys/a", "", "Idempotency-Key", "brief-1")
	s.ok(s.admin.Admin().DropKeyspace(s.ctx, "brief"))
	s.fails("404 not_found", "PUT", "brief/keys/a", "", "Idempotency-Key", "brief-2")
	s.cluster.Eventually(s, "the name", func() error { return s.admin.Admin().CreateKeyspace(s.ctx, "brief", client.ByRange()) })
	s.must("PUT", "brief/keys/a", "", "Idempotency-Key", "brief-2")
}
