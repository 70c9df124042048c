package httpapi

import (
	"fmt"
	"net/http"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/proto/apipb"
)

// These cases cover what proxies need from a node. The Python tests run real proxies.

func placeholders(s caller) {
	send := func(method, path, body string) { // OpenAPI cannot describe a field with two places
		a := s.open(method, path, strings.NewReader(body))
		s.ok(a.Body.Close())
		s.equal(a.StatusCode, http.StatusOK)
	}
	s.must("PUT", "shop/keys/-", "dash")
	send("PUT", "shop/keys/-?key=moved//a", "1")
	send("POST", "shop/counters/-", `{"key":"moved//a"}`)
	s.equal(s.must("GET", "shop/keys/moved//a", "").text, 2)
	s.equal(s.must("GET", "shop/keys/-", "").text, "dash")
	s.fails("400 invalid", "GET", "shop/keys/a?key=b", "")
	s.fails("400 invalid", "GET", "-/keys/a?keyspace=shop", "")
}

func weakETags(s caller) {
	tag := "W/" + s.must("PUT", "shop/keys/weak", "1").Header.Get("ETag")
	s.must("PUT", "shop/keys/weak", "2", "If-Match", tag)
	s.fails("412 expectation_failed", "DELETE", "shop/keys/weak", "", "If-Match", tag)
}

func readiness(s caller) {
	s = s.withCertificate("")
	for _, method := range []string{"GET", "HEAD", "OPTIONS"} {
		s.cluster.Eventually(s, method+" /readyz", func() error {
			r := s.request(method, "", nil, "Host", "balancer.example")
			r.URL.Path = "/readyz"
			a, err := s.http.Do(r)
			s.ok(err)
			defer a.Body.Close()
			if a.StatusCode != http.StatusOK {
				return fmt.Errorf("the status is %s", a.Status)
			}
			return nil
		})
	}
}

func bothProtocols(admin caller) {
	s := admin.user("both", writes("shop", "both/"))
	s.tls.NextProtos = []string{"h2", "http/1.1"}
	_, err := apipb.NewKeysClient(s.grpc(s.nodes[0])).Get(s.ctx, &apipb.GetRequest{Keyspace: new("shop"), Key: []byte("both/a")})
	s.equal(status.Code(err) == codes.PermissionDenied || status.Code(err) == codes.Unauthenticated, true)

	keys, ctx := apipb.NewKeysClient(s.grpc(s.nodes[0])), metadata.AppendToOutgoingContext(s.ctx, "authorization", "Bearer "+s.token)
	_, err = keys.Put(ctx, &apipb.PutRequest{Keyspace: new("shop"), Key: []byte("both/a"), Value: make([]byte, 1<<20)})
	s.ok(err)
	_, err = keys.Put(ctx, &apipb.PutRequest{Keyspace: new("shop"), Key: []byte("secret")})
	s.equal(status.Code(err), codes.PermissionDenied)
	s.equal(len(status.Convert(err).Details()) > 0, true)
	s.equal(len(s.must("GET", "shop/keys/both/a", "").text), 1<<20)
}
