package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestNodeWithoutTLS covers a node that anybody on its network may use, and that has little memory.
func TestNodeWithoutTLS(t *testing.T) {
	s := newCaller(t, cluster.Start(t, 1, "--http-hosts", "kvd.example", "--memory-limit", "256MiB"))
	t.Run("WebPages", func(t *testing.T) { webPages(s.in(t)) })
	t.Run("Readiness", func(t *testing.T) { readiness(s.in(t)) })
	t.Run("Memory", func(t *testing.T) { memoryBudget(s.in(t)) })
}

func webPages(s caller) {
	const browser = "Mozilla/5.0 (X11; Linux x86_64)"
	s.must("PUT", "default/keys/k", "1", "Host", "kvd.example:80")
	s.must("GET", "default/keys/k", "", "Host", "localhost", "User-Agent", browser, "Sec-Fetch-Site", "none")
	s.must("GET", "default/keys/k", "", "Host", "balancer.example", "Sec-Kvd-Client", "test")
	for _, headers := range [][]string{
		{"Origin", "http://example.com"},
		{"Origin", "null"},
		{"Origin", "null", "Sec-Kvd-Client", "test"},
		{"Sec-Fetch-Site", "cross-site"}, // an image or a script
		{"Sec-Fetch-Site", "same-site"},  // another port of the same machine
		{"Host", "rebound.example"},
		{"Host", "rebound.example", "Origin", "http://rebound.example"},
	} {
		s.fails("403 denied", "GET", "default/keys/k", "", headers...)
		s.fails("403 denied", "POST", "default/counters/k", "", headers...)
		s.fails("403 denied", "OPTIONS", "default/keys/k", "", headers...)
	}
	for _, form := range []string{"", "text/plain", "application/x-www-form-urlencoded", "multipart/form-data; boundary=x"} {
		s.fails("403 denied", "POST", "default/commit", `{"writes":[{"key":"k","value":"="}]}`, "User-Agent", browser, "Content-Type", form)
	}
	s.fails("401 denied", "GET", "default/keys/k", "", "Authorization", "Bearer token")
	s.equal(s.must("GET", "default/keys/k", "").text, 1)
}

// charged waits until the memory budget has, or no longer has, charges of some classes.
func (s caller) charged(classes string, want bool) {
	s.Helper()
	s.cluster.Eventually(s, "the charges of "+classes, func() error {
		used := s.metric(s.nodes[0], `kvd_memory_used_bytes\{class="(`+classes+`)"\}`)
		if len(used) == 0 || slices.ContainsFunc(used, func(v string) bool { return v != "0" }) != want {
			return fmt.Errorf("%v bytes are in use", used)
		}
		return nil
	})
}

func memoryBudget(s caller) {
	const all = "small|standing|page|bulk"
	// A body is charged before it is read, until its client gives up.
	body, sender := io.Pipe()
	r := s.request("PUT", "default/keys/big", body)
	r.ContentLength = 4 << 20
	failed := make(chan error, 1)
	go func() {
		_, err := s.http.Do(r)
		failed <- err
	}()
	_, err := sender.Write(make([]byte, 16<<10))
	s.ok(err)
	s.charged("bulk", true)
	s.ok(sender.Close())
	s.equal(<-failed != nil, true)
	s.charged(all, false)
	s.fails("404 key_not_found", "GET", "default/keys/big", "")

	// A request that can never fit is rejected before it is sent.
	r = s.request("POST", "default/commit", io.MultiReader(), "Expect", "100-continue")
	r.ContentLength = 100 << 20
	s.http.Transport.(*http.Transport).ExpectContinueTimeout = patience
	a, err := s.http.Do(r)
	s.ok(err)
	s.equal(s.read(a, "").get("error.kind"), "limit")

	next, stream := s.stream("GET", "default/watch?prefix=big", "")
	next()
	s.charged("standing", true)
	s.must("PUT", "default/keys/big", strings.Repeat("v", 3<<20))
	s.equal(len(change(next).get("events.0.value")), 3<<20)
	s.charged("page|bulk", false)
	s.ok(stream.Close())
	s.charged(all, false)
}
