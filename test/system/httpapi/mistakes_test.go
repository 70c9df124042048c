package httpapi

import (
	"fmt"
	"net/http"
	"strings"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/proto/kvpb"
)

func blankArguments(s caller) {
	s.ok(s.admin.Admin().CreateKeyspace(s.ctx, "blank", client.ByRange()))
	s.must("PUT", "blank/keys/k", "v")
	deletion := func(r string) string { return `{"writes":[{"delete_range":{` + r + `}}]}` }
	for _, r := range []string{`"prefix":""`, `"prefix":null`, `"prefix_base64":""`, `"prefix":"","start":"a"`, `"prefx":"a"`, `"all":false`, `"all":true,"end":"z"`, ``} {
		s.fails("400 invalid", "POST", "blank/commit", deletion(r))
	}
	s.fails("400 invalid", "DELETE", "blank/keys?all=", "")
	for _, header := range []string{"If_Match", "If-Not-Match", "X-If-Match"} {
		s.fails("400 invalid", "DELETE", "blank/keys/k", "", header, "1")
	}
	s.fails("400 invalid", "DELETE", "blank/keys/k", "", "Idempotency_Key", "1")
	for _, w := range []*apipb.Write{{Op: &apipb.Write_Delete{}}, {Op: &apipb.Write_Value{}, Expect: &apipb.Expect{}}} {
		w.Key = []byte("k")
		commit := &apipb.CommitRequest{Keyspace: new("blank"), Writes: []*apipb.Write{w}}
		s.equal(kindOf(apipb.NewKeysClient(s.grpc(s.nodes[0])).Commit(s.ctx, commit)), kvpb.ErrorKind_ERROR_KIND_INVALID)
	}
	for _, c := range [][3]string{
		{"POST", "commit?", deletion(`"start":"a","end":null`)},
		{"POST", "commit?", `{"writes":[{"key":"k","delete":true,"expect":null}]}`},
		{"POST", "commit?", `{"writes":[{"key":"k","delete":true}],"fences":null}`},
		{"DELETE", "keys?start=a&end=&", ""},
		{"DELETE", "keys/k?idempotency_key=&", ""},
		{"DELETE", "keys/k?", `{"expect":{"exists":true}}`},
	} {
		for _, mode := range []string{"", "strict", "strict=false"} {
			s.fails("400 invalid", c[0], "blank/"+c[1]+mode, c[2])
		}
	}
	keys, blank := apipb.NewKeysClient(s.grpc(s.nodes[0])), []byte{}
	for _, r := range []*apipb.Range{{}, {Prefix: blank}, {Start: []byte("a"), End: blank}, {Start: blank, End: []byte("z")}, {Prefix: blank, All: new(true)}} {
		w := &apipb.Write{Op: &apipb.Write_DeleteRange{DeleteRange: r}}
		s.equal(kindOf(keys.Commit(s.ctx, &apipb.CommitRequest{Keyspace: new("blank"), Writes: []*apipb.Write{w}})), kvpb.ErrorKind_ERROR_KIND_INVALID)
		q := &apipb.DeleteRangeRequest{Keyspace: new("blank"), Start: r.Start, End: r.End, Prefix: r.Prefix, All: r.GetAll()}
		s.equal(kindOf(keys.DeleteRange(s.ctx, q)), kvpb.ErrorKind_ERROR_KIND_INVALID)
	}
	s.equal(s.must("GET", "blank/keys/k", "").text, "v")
	s.must("PUT", "blank/keys/%00", "the lowest key")
	s.must("POST", "blank/commit?strict", deletion(`"all":true`))
	s.equal(s.must("GET", "blank/count", "").get("count"), 0)
}

// An outdated read is a conflict even if a condition fails too, whatever else the commit contains.
func outdatedReadComesFirst(s caller) {
	s.ok(s.admin.Admin().CreateKeyspace(s.ctx, "outdated", client.ByRange([]byte("m"))))
	s.must("PUT", "outdated/keys/word", "text")
	const unmet = `{"key":"word","expect":{"exists":false}}`
	for writes, failure := range map[string]string{
		unmet: "412 expectation_failed",
		unmet + `,{"delete_range":{"prefix":"batch/"}}`:                "412 expectation_failed",
		unmet + `,{"key":"other","value":""}`:                          "412 expectation_failed",
		`{"key":"other","value":""},{"key":"word","add":1,"ttl":"1h"}`: "400 invalid",
	} {
		for _, reads := range []string{`"reads":[{"key":"current"}]`, `"ranges":[{"end":"n"}]`} {
			read := s.must("POST", "outdated/read", "")
			body := fmt.Sprintf(`{"read_timestamp":"%s","keyspaces":[{"name":"outdated","id":%s}],%s,"writes":[%s]}`,
				read.get("read_timestamp"), read.get("keyspaces.0.id"), reads, writes)
			s.fails(failure, "POST", "outdated/commit", body)
			s.must("PUT", "outdated/keys/current", "next")
			s.fails("409 conflict", "POST", "outdated/commit", body)
		}
	}
	s.fails("404 key_not_found", "GET", "outdated/keys/other", "")
}

func keySpellings(admin caller) {
	s := admin.user("spellings", writes("shop", "spelled"))
	keys := apipb.NewKeysClient(s.grpc(s.nodes[0]))
	const path = "shop/counters/spelled?delta="
	both := func(r reply) string { return r.get("timestamp") + " " + r.get("error.applied_at") }
	spellings := []func(key string, delta int64) string{
		func(k string, d int64) string {
			return both(s.send("POST", fmt.Sprint(path, d), "", "Idempotency-Key", k))
		},
		func(k string, d int64) string {
			return both(s.send("POST", fmt.Sprint(path, d), "", "Idempotency-Key", `"`+k+`"`))
		},
		func(k string, d int64) string {
			return both(s.send("POST", fmt.Sprint(path, d), `{"idempotency_key":"`+k+`"}`))
		},
		func(k string, d int64) string {
			ctx := metadata.AppendToOutgoingContext(s.ctx, "authorization", "Bearer "+s.token, "idempotency-key", k)
			a, err := keys.Add(ctx, &apipb.AddRequest{Keyspace: new("shop"), Key: []byte("spelled"), Delta: &d})
			for _, detail := range status.Convert(err).Details() {
				return fmt.Sprint("<nil> ", detail.(*kvpb.Error).AppliedAt)
			}
			return fmt.Sprint(a.GetTimestamp(), " <nil>")
		},
	}
	for i, first := range spellings {
		key := fmt.Sprint("key", i)
		at, _, _ := strings.Cut(first(key, 1), " ")
		for _, again := range spellings {
			s.equal(again(key, 1), at+" <nil>")
			s.equal(again(key, 2), "<nil> "+at)
		}
		s.equal(s.must("POST", "_outcome?idempotency_key="+key, "").get("timestamp"), at)
		s.equal(s.fails("400 invalid", "POST", "shop/commit", `{"writes":[]}`, "Idempotency-Key", key).get("error.applied_at"), at)
	}
	s.equal(s.must("GET", "shop/keys/spelled", "").text, len(spellings))
}

func malformedKeepsKey(s caller) {
	for _, body := range []string{
		`"writes":[{"key":"","add":1}]`, `"writes":[{"key":"` + strings.Repeat("k", 9000) + `","add":1}]`,
		`"writes":[{"key":"kept","add":1,"ttl":"0s"}]`, `"fences":[{"key":"kept"}]`, `"fences":[{"key":"kept","token":1,"lock":""}]`,
	} {
		kind := s.send("POST", "shop/commit", "{"+body+"}", "Idempotency-Key", "kept").get("error.kind")
		s.equal(kind == "invalid" || kind == "limit", true)
	}
	s.must("PUT", "shop/keys/kept", "text", "Idempotency-Key", "kept")

	// This request is well formed, so a late duplicate could succeed.
	s.fails("400 invalid", "POST", "shop/counters/kept", "", "Idempotency-Key", "sealed")
	s.must("DELETE", "shop/keys/kept", "")
	s.fails("409 aborted", "POST", "shop/counters/kept", "", "Idempotency-Key", "sealed")
}

func keyspaceIDs(s caller) {
	s.ok(s.admin.Admin().CreateKeyspace(s.ctx, "ids", client.ByRange()))
	keys, key := apipb.NewKeysClient(s.grpc(s.nodes[0])), []*apipb.Key{{Key: []byte("k")}}
	read := result[*apipb.ReadResponse](s)(keys.Read(s.ctx, &apipb.ReadRequest{Keyspace: new("ids"), Keys: key}))
	applied := s.must("PUT", "ids/keys/k", "", "Idempotency-Key", "ids").text
	paths, pin := []string{"keys/k", "keys", "list", "count", "history/k"}, fmt.Sprint("?keyspace_id=", read.Keyspaces[0].Id)
	for _, path := range paths {
		s.must("GET", "ids/"+path+pin, "")
	}

	s.ok(s.admin.Admin().DropKeyspace(s.ctx, "ids"))
	for _, n := range s.nodes {
		s.cluster.Eventually(s, "the drop", func() error { return s.only(n).send("GET", "ids/count", "").is(http.StatusNotFound) })
	}
	s.equal(s.must("PUT", "ids/keys/k", "", "Idempotency-Key", "ids").text, applied)
	s.ok(s.admin.Admin().CreateKeyspace(s.ctx, "ids", client.ByRange()))
	for _, path := range append(paths, "watch") {
		s.fails("404 not_found", "GET", "ids/"+path+pin, "")
	}
	s.cluster.Eventually(s, "the new keyspace", func() error {
		_, err := keys.Read(s.ctx, &apipb.ReadRequest{Keyspace: new("ids"), Keys: key})
		return err
	})
	commit := &apipb.CommitRequest{
		Keyspace: new("ids"), Keyspaces: read.Keyspaces, ReadTimestamp: read.ReadTimestamp, Reads: key,
		Writes: []*apipb.Write{{Key: []byte("k"), Op: &apipb.Write_Value{}}},
	}
	s.equal(kindOf(keys.Commit(s.ctx, commit)), kvpb.ErrorKind_ERROR_KIND_NOT_FOUND)
}

func releases(s caller) {
	holder, waiter := s.lease(), s.lease()
	token := s.must("POST", "_locks/released?lease="+holder, "").get("token")
	s.must("POST", "_locks/released?wait=0s&keep_place&lease="+waiter, "")
	s.fails("404 no_lease", "POST", "shop/commit", `{"fences":[{"key":"released","lock":"released","token":"`+token+`","lease":"`+waiter+`"}]}`)
	var held []string
	for _, path := range []string{"_locks/released?lease=" + waiter, "_locks/released?token=1&lease=" + holder, "_locks/released?lease=" + holder, "_leases/" + holder, "_leases/" + holder} {
		held = append(held, s.must("DELETE", path, "").get("held"))
	}
	s.equal(held, "[false false true true false]")
}
