package httpapi

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// committed takes the place of the retry token after a successful attempt.
const committed = "committed"

// outlastWriter repeats a slow transaction until it commits, while a key of the keyspace "hashed" is
// written constantly. attempt reads the key, calls work, and commits. It returns the fields of its
// conflict, or committed.
func (s caller) outlastWriter(key string, attempt func(token string, work func()) (next string, claimed bool)) {
	var writer sync.WaitGroup
	defer writer.Wait()
	ctx, stop := context.WithCancel(s.ctx)
	defer stop()
	writer.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			_, _ = s.admin.In("hashed").Put(ctx, []byte(key), nil) // may time out on a busy machine
		}
	})
	token, claimed := "", false
	for n := 1; ; n++ {
		token, claimed = attempt(token, func() {
			if !claimed { // the attempt loses even if the writer gets no CPU time
				s.must("PUT", "hashed/keys/"+key, "")
			}
			time.Sleep(300 * time.Millisecond) // slow work, which the writer overtakes
		})
		if token == committed {
			s.Logf("attempt %d committed", n)
			s.equal(n >= 3, true) // only the second loss leads to claims
			return
		}
	}
}

func retryOverHTTP(admin caller) {
	s := admin.user("slow", writes("hashed", "slow/"))
	s.outlastWriter("slow/hot", func(token string, work func()) (string, bool) {
		at := s.must("GET", "hashed/keys?prefix=slow/", "").state()
		work()
		r := s.send("POST", "hashed/commit", `{`+at+`"ranges":[{"prefix":"slow/"}],"writes":[{"key":"slow/c","add":"1","ttl":"1h"}],"retry_token":"`+token+`"}`,
			"Idempotency-Key", rand.Text())
		if r.StatusCode == http.StatusOK {
			return committed, false
		}
		s.ok(r.is(http.StatusConflict))
		if r.get("error.kind") == "aborted" {
			return token, false
		}
		return r.get("error.retry_token"), r.get("error.claimed") == "true"
	})
	s.equal(s.must("GET", "hashed/keys/slow/c", "").text, 1)
}

func retryOverGRPC(s caller) {
	const key = "slow-grpc"
	reader, committer := apipb.NewKeysClient(s.grpc(s.nodes[0])), apipb.NewKeysClient(s.grpc(s.nodes[1]))
	keys := []*apipb.Key{{Key: []byte(key)}}
	s.outlastWriter(key, func(token string, work func()) (string, bool) {
		read := result[*apipb.ReadResponse](s)(reader.Read(s.ctx, &apipb.ReadRequest{Keyspace: new("hashed"), Keys: keys}))
		work()
		done, err := committer.Commit(s.ctx, &apipb.CommitRequest{
			Keyspace: new("hashed"), ReadTimestamp: read.ReadTimestamp, Keyspaces: read.Keyspaces, Reads: keys, RetryToken: token,
			Writes: []*apipb.Write{{Key: []byte(key), Op: &apipb.Write_Value{Value: []byte("slow")}}},
		})
		if err == nil {
			s.equal(s.must("GET", fmt.Sprint("hashed/keys/", key, "?at=", done.Timestamp), "").text, "slow")
			return committed, false
		}
		if kindOf(done, err) == kvpb.ErrorKind_ERROR_KIND_ABORTED {
			return token, false
		}
		details := status.Convert(err).Details()
		s.equal([]any{kindOf(done, err), len(details)}, "[ERROR_KIND_CONFLICT 2]")
		retry := details[1].(*apipb.Error)
		return retry.GetRetryToken(), retry.GetClaimed()
	})
}

func retryTokens(admin caller) {
	s := admin.user("retry", writes("shop", "retry/own"), reads("shop", "retry/shown"))
	const write = `"writes":[{"key":"retry/own","add":"1"}]}`
	stale := `{` + s.must("POST", "shop/read", "").state() + `"reads":[{"key":"retry/shown"}],` + write
	admin.must("PUT", "shop/keys/retry/shown", "")
	token := s.fails("409 conflict", "POST", "shop/commit", stale).get("error.retry_token")

	// A user cannot claim a key that it may only read, and still gets the conflict.
	s.equal(s.fails("409 conflict", "POST", "shop/commit?retry_token="+token, stale).get("error.claimed"), false)

	// A malformed token does not use up the idempotency key, and a token is no part of the request.
	once := func(token string) string { return `{"idempotency_key":"k","retry_token":"` + token + `",` + write }
	for _, bad := range []string{"x", token[1:], token + "A", "B" + token[1:], token[:len(token)-1] + "!"} {
		s.fails("400 invalid", "POST", "shop/commit", once(bad))
	}
	s.equal(s.must("POST", "shop/commit", once(token)).text, s.must("POST", "shop/commit", once("")).text)
	s.equal(s.must("GET", "shop/keys/retry/own", "").text, 1)
}

// equalAges sends commits with one retry token to all nodes at once. Their writes form cycles over
// three partitions, so each can hold a lock that another needs. A deadlock would end in a timeout.
func equalAges(s caller) {
	s.ok(s.admin.Admin().CreateKeyspace(s.ctx, "tied", client.ByRange([]byte("b"), []byte("c"))))
	for i, p := range result[[]kv.PartitionInfo](s)(s.admin.In("tied").Admin().Partitions(s.ctx)) {
		s.cluster.Eventually(s, "a leader on each node", func() error {
			return s.admin.Admin().MoveLeader(s.ctx, p.Descriptor.Partition, kv.NodeID(1+i))
		})
	}
	// Leaders give up on a waiting commit after 20 seconds, which would hide a deadlock.
	const path = "tied/commit?timeout=18s"
	applied := map[string]bool{}
	for round := range 16 {
		read := s.must("POST", "tied/read", `{"keys":[{"key":"a"}],"for_update":true}`)
		copies := round%4 == 0 // of one request; otherwise only the token is shared
		var replies []func() reply
		for i := range 12 {
			pair, headers := []string{"ab", "ba", "bc", "cb", "ca", "ac"}[round%3*2+i%2], []string(nil)
			if copies {
				pair, headers = "ab", []string{"Idempotency-Key", fmt.Sprint("tied-", round)}
			}
			body := fmt.Sprintf(`{%s"retry_token":%q,"writes":[{"key":%q,"value":""},{"key":%q,"value":""},{"key":"%[3]s/n","add":"1"}]}`,
				read.state(), read.get("retry_token"), pair[:1], pair[1:])
			replies = append(replies, s.later("POST", path, body, headers...))
		}
		outcomes := map[string]bool{}
		for _, wait := range replies {
			r := wait()
			if outcomes[r.get("timestamp")] = true; r.StatusCode == http.StatusOK {
				applied[r.get("timestamp")] = true
			} else {
				s.ok(r.is(http.StatusConflict))
			}
		}
		if copies {
			s.equal(len(outcomes), 1)
		}
	}
	var sum int64
	for _, key := range []string{"a/n", "b/n", "c/n"} {
		n, _, err := s.admin.In("tied").Add(s.ctx, []byte(key), 0)
		s.ok(err)
		sum += n
	}
	s.equal([]any{sum, sum > 0}, []any{len(applied), true})
}
