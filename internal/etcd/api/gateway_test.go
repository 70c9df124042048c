package api

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/testkit/certstest"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// web is an HTTP client of a server for a model.
type web struct {
	*testing.T
	model  *model
	server *Server
	port   *mux.Listener
	client *http.Client
}

func serveWeb(t *testing.T, o Options, limits mux.Options) web {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	w := web{T: t, model: newModel()}
	o.Store, o.Keyspace, o.Cluster, o.Member = w.model, 9, clusterID, memberID
	w.server = New(o)
	w.port = mux.Open(l, w.server.Protocols(), limits)
	w.server.Serve(w.port)
	t.Cleanup(w.server.Close)
	return w.over(nil)
}

// over returns a client with connections of its own. A nil dialer opens plain connections.
func (w web) over(d *certs.Dialer) web {
	w.client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{ExpectContinueTimeout: time.Minute, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return d.Dial(ctx, certs.TCP, w.port.Addr().String())
	}}}
	w.Cleanup(w.client.CloseIdleConnections)
	return w
}

// send sends a request such as "POST /path". header has alternating names and values.
func (w web) send(ctx context.Context, request string, body io.Reader, header ...string) (*http.Response, error) {
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(ctx, method, "http://node.example"+path, body)
	if err != nil {
		return nil, err
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Add(header[i], header[i+1])
	}
	return w.client.Do(r)
}

// ask returns a response's status and its body without spaces, which protojson adds at random.
func (w web) ask(request, body string, header ...string) string {
	r, err := w.send(w.Context(), request, strings.NewReader(body), header...)
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(r.StatusCode, ":", strings.ReplaceAll(string(b), " ", ""))
}

// want checks that got contains the given parts in order.
func (w web) want(got string, parts ...string) {
	w.Helper()
	rest, found := got, false
	for _, p := range parts {
		if _, rest, found = strings.Cut(rest, strings.ReplaceAll(p, " ", "")); !found {
			w.Errorf("got %.300s, want %q", got, parts)
			return
		}
	}
}

// stream starts a streaming call, and returns a function that returns its next line.
func (w web) stream(path string, body io.Reader, header ...string) (next func() string) {
	w.Helper()
	r, err := w.send(w.Context(), "POST "+path, body, header...)
	if err != nil {
		w.Fatal(err)
	}
	w.Cleanup(func() { _ = r.Body.Close() })
	lines := bufio.NewReader(r.Body)
	return func() string {
		line, err := lines.ReadString('\n')
		return fmt.Sprint(strings.ReplaceAll(line, " ", ""), err)
	}
}

const watchK = `{"create_request":{"key":"aw=="}}`

// putK returns a request that puts a value of the given size under the key "k".
func putK(bytes int) string {
	return fmt.Sprintf(`{"key":"aw==","value":%q}`, base64.StdEncoding.EncodeToString(make([]byte, bytes)))
}

func TestGatewayCalls(t *testing.T) {
	w := serveWeb(t, Options{}, mux.Options{})
	for _, c := range [][]string{ // request, body, parts of the response
		{"POST /v3/kv/put", `{"key":"aw==","value":"dg==","unknown":1}`, `200:{"header":{"cluster_id":"77","member_id":"2","revision":"2","raft_term":"3"}}`},
		{"POST /v3beta/kv/range", `{"key":"aw==","rangeEnd":"AA==","sort_order":1}`, "200:", `"mod_revision":"2"`, `"value":"dg=="`, `"count":"1"`},
		{"POST /v3/kv/txn", `{"compare":[{"key":"aw==","target":"VERSION","version":1}],"success":[{"request_range":{"key":"aw=="}}]}`, "200:", `"succeeded":true`, "response_range"},
		{"POST /v3/kv/range", `{"key":"aw==","revision":99}`, `400:{"error":"etcdserver: mvcc: required revision is a future revision","code":11,"message":"etcdserver: mvcc`},
		{"POST /v3/kv/range", ``, "400:", "key is not provided"},
		{"POST /v3/kv/put", `{"key":"aw==","value":"!"}`, "400:", `"code":3`},
		{"POST /v3/kv/put", `{"key":"aw==",`, "400:", `"code":3`},
		{"POST /v3/watch", `{"create_request":`, "400:", `{"error":{"code":3`},
		{"POST /v3/lock/lock", `[]`, "400:", `"code":3`},
		{"GET /v3/kv/range", ``, "501:"},
		{"POST /v3/absent", ``, "404:"},
		{"POST /v3/lease/grant", `{"TTL":60,"ID":7}`, "200:", `"ID":"7","TTL":"60"`},
		{"POST /v3/lease/keepalive", `{"ID":"7"} {"ID":7}`, `200:{"result":`, `"TTL":"60"}}` + "\n" + `{"result":`, `"TTL":"60"}}` + "\n"},
		{"POST /v3/lock/lock", `{"name":"bA==","lease":7}`, "200:", `"key":"bC83"`},
		{"POST /v3/lock/unlock", `{"key":"bC83"}`, "200:", `"revision":"4"`},
		{"POST /v3/election/campaign", `{"name":"ZQ==","lease":7,"value":"YQ=="}`, "200:", `"leader":{"name":"ZQ==","key":"ZS83","rev":"5","lease":"7"}`},
		{"POST /v3/election/leader", `{"name":"ZQ=="}`, "200:", `"value":"YQ=="`},
	} {
		w.want(w.ask(c[0], c[1]), c[2:]...)
	}
	observe := w.stream("/v3/election/observe", strings.NewReader(`{"name":"ZQ=="}`))
	w.want(observe(), `{"result":`, `"value":"YQ=="`)
	const leader = `"leader":{"name":"ZQ==","key":"ZS83","rev":"5","lease":"7"}`
	w.want(w.ask("POST /v3/election/proclaim", `{"value":"Yg==",`+leader+`}`), "200:")
	w.want(observe(), `"value":"Yg=="`)
	w.want(w.ask("POST /v3/election/resign", `{`+leader+`}`), "200:", `"revision":"7"`)
}

// TestGatewayReadsRequestsWhileItResponds sends each request only after the previous response.
func TestGatewayReadsRequestsWhileItResponds(t *testing.T) {
	w := serveWeb(t, Options{}, mux.Options{})
	body, requests := io.Pipe()
	defer requests.Close()
	next := w.stream("/v3/watch", io.MultiReader(strings.NewReader(watchK), body))
	w.want(next(), `"created":true`)
	w.want(w.ask("POST /v3/kv/put", putK(100<<10)), "200:")
	w.want(next(), `"events":[{"kv":{"key":"aw=="`, `AAAA=="}}]`)
	fmt.Fprint(requests, `{"cancel_request":{}}`)
	w.want(next(), `"canceled":true`)
	fmt.Fprint(requests, `nonsense`)
	w.want(next(), `{"error":{"code":3`)
}

// TestGatewayNoticesDisconnect checks that a client that gives up leaves nothing behind.
func TestGatewayNoticesDisconnect(t *testing.T) {
	budget := memory.New(64 << 20)
	w := serveWeb(t, Options{Memory: budget}, mux.Options{})
	for _, id := range []string{"1", "2"} {
		w.want(w.ask("POST /v3/lease/grant", `{"TTL":60,"ID":`+id+`}`), "200:")
	}
	w.want(w.ask("POST /v3/lock/lock", `{"name":"bA==","lease":1}`), "200:")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if _, err := w.send(ctx, "POST /v3/watch", strings.NewReader(watchK+strings.Repeat(" ", 2*shortBodyBytes))); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() {
		_, err := w.send(ctx, "POST /v3/lock/lock", strings.NewReader(`{"name":"bA==","lease":2}`))
		ended <- err
	}()
	w.model.waitFor(t, 2)
	if cancel(); <-ended == nil {
		t.Error("two clients hold the lock")
	}
	w.model.waitFor(t, 1)
	poll.Until(w, "all memory is released", func() bool { return budget.Usage().Used == memory.Usage{}.Used })
}

func TestGatewayDrains(t *testing.T) {
	w := serveWeb(t, Options{}, mux.Options{})
	next := w.stream("/v3/watch", strings.NewReader(watchK))
	w.want(next(), `"created":true`)
	w.server.Drain(t.Context())
	w.want(next(), `{"error":{"code":14,"message":"etcdserver: server stopped"}}`)
	w.want(next(), "EOF")
}

func TestGatewayLimits(t *testing.T) {
	t.Run("requests", func(t *testing.T) {
		w := serveWeb(t, Options{RequestBytesMax: 1000, TxnOpsMax: 200}, mux.Options{})
		w.want(w.ask("POST /v3/kv/put", putK(900)), "200:")
		w.want(w.ask("POST /v3/kv/put", putK(1000)), "400:", "request is too large")
		w.want(w.ask("POST /v3/kv/put", putK(600<<10)), "429:", "larger than max")
		w.want(w.ask("POST /v3/kv/put", putK(900<<10), "Expect", "100-continue"), "429:", "its JSON may have")
		w = serveWeb(t, Options{TxnOpsMax: 200}, mux.Options{})
		compares := func(n int) string {
			return `{"compare":[` + strings.Repeat(`{"key":"aw=="},`, n-1) + `{"key":"aw=="}]}`
		}
		w.want(w.ask("POST /v3/kv/txn", compares(200)), "200:")
		w.want(w.ask("POST /v3/kv/txn", compares(201)), "400:", "too many operations")
	})
	t.Run("memory", func(t *testing.T) {
		budget := memory.New(16 << 20)
		w := serveWeb(t, Options{Memory: budget}, mux.Options{})
		all, _ := budget.Take(t.Context(), nil, budget.Max())
		done := make(chan string, 1)
		go func() { done <- w.ask("POST /v3/kv/put", putK(100<<10)) }()
		poll.Until(w, "the request waits for memory", func() bool { return budget.Usage().Waiting == 1 })
		w.want(w.ask("POST /v3/kv/put", putK(1)), `"revision":"2"`)
		all.Release()
		w.want(<-done, `"revision":"3"`)
	})
	t.Run("connections", func(t *testing.T) {
		guard := access.NewGuard(true)
		guard.SetPolicy(&kv.Policy{Keyspaces: []kv.Keyspace{{ID: 9, Scheme: kv.SchemeRevisioned}}})
		for _, o := range []Options{{}, {Guard: guard}} {
			w := serveWeb(t, o, mux.Options{ClientsMax: 1, SpareMax: -1})
			w.want(w.stream("/v3/watch", strings.NewReader(watchK))(), `"created":true`)
			w.want(w.ask("POST /v3/kv/put", putK(1)), "503:", mux.TooMany)
			w.want(w.ask("GET /health", ""), "200:")
			w.want(w.ask("POST /v3/kv/put", putK(1)), "503:", mux.TooMany) // on the probe's connection
		}
	})
}

// FuzzGatewayBody sends any body to a unary route, a handwritten route and a stream.
func FuzzGatewayBody(f *testing.F) {
	routes := []string{"/v3/kv/txn", "/v3/election/leader", "/v3/lease/keepalive"}
	for i := range routes {
		for _, body := range []string{"", "null", `{"ID":"1"}{"ID":`, `{"name":"aw==","success":[{"request_put":{"key":"aw=="}},null]}`} {
			f.Add(uint8(i), body, i%2 == 0)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		f.Fatal(err)
	}
	s := New(Options{Keyspace: 9, Store: storeFunc(func(context.Context, *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
		return nil, kv.Errorf(kv.Invalid, "refused")
	})})
	defer s.Close()
	s.Serve(mux.Open(l, s.Protocols(), mux.Options{}))
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	f.Fuzz(func(t *testing.T, route uint8, body string, chunked bool) {
		var from io.Reader = strings.NewReader(body)
		if chunked {
			from = io.MultiReader(from) // hides the length
		}
		r, err := client.Post("http://"+l.Addr().String()+routes[int(route)%len(routes)], "", from)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		for d := json.NewDecoder(r.Body); d.More(); {
			if err := d.Decode(new(map[string]any)); err != nil {
				t.Fatalf("the response is no JSON: %v", err)
			}
		}
	})
}

func TestGatewayRefusesForeignPages(t *testing.T) {
	w := serveWeb(t, Options{Origins: []string{"https://admin.example"}}, mux.Options{})
	for _, page := range []string{"https://other.example", "http://node.example", "null"} {
		w.want(w.ask("POST /v3/kv/put", putK(1), "Origin", page), "403:", "origin")
		w.want(w.ask("OPTIONS /v3/kv/put", "", "Origin", page), "403:")
	}
	w.want(w.ask("POST /v3/kv/put", putK(1), "Origin", "https://admin.example"), `"revision":"2"`)
	r, err := w.send(t.Context(), "OPTIONS /v3/kv/put", nil, "Origin", "https://admin.example")
	if err != nil || r.StatusCode != http.StatusOK || r.Header.Get("Access-Control-Allow-Origin") != "https://admin.example" {
		t.Errorf("preflight: %v, %v", r, err)
	}
	w.want(serveWeb(t, Options{Hosts: []string{"other.example"}}, mux.Options{}).ask("POST /v3/kv/put", putK(1)), "403:", "whitelist")
	w.want(serveWeb(t, Options{Hosts: []string{"node.example"}}, mux.Options{}).ask("POST /v3/kv/put", putK(1)), "200:")
}

// TestNoHeaderImpersonatesAUser sends the headers that proxies and gateways use to name a caller.
func TestNoHeaderImpersonatesAUser(t *testing.T) {
	ca, guard := certstest.New(t), access.NewGuard(false)
	token := strings.Repeat("t", 43)
	guard.SetPolicy(&kv.Policy{
		Users: []kv.User{
			{Name: "app", Grants: []kv.Grant{{Verb: kv.VerbWrite, Keyspace: 9, Prefix: []byte("a")}}},
			{Name: "owner", Grants: []kv.Grant{{Verb: kv.VerbWrite, Keyspace: 9}}, Tokens: []kv.TokenHash{kv.HashToken(token)}},
		},
		Keyspaces: []kv.Keyspace{{ID: 9, Name: "etcd", Scheme: kv.SchemeRevisioned}},
	})
	node, err := certs.OpenNode(ca.Node())
	if err != nil {
		t.Fatal(err)
	}
	plain := serveWeb(t, Options{Guard: guard}, mux.Options{TLS: certs.NewAcceptor(node), Knows: guard.Knows})
	as := func(user string) web {
		f, err := certs.OpenClient(ca.Client(user))
		if err != nil {
			t.Fatal(err)
		}
		return plain.over(f.ClientDialer(func(err error) { t.Error(err) }))
	}
	names := strings.Fields(`Authorization Token User Username Peer X-User X-Remote-User X-Forwarded-User X-Forwarded-For
		X-Forwarded-Client-Cert X-Ssl-Client-Cn Forwarded Grpcgateway-Accept Grpcgateway-Authorization`)
	for _, w := range []web{plain, as(""), as("stranger"), as("app")} {
		for _, name := range names {
			for _, value := range []string{"admin", "Bearer owner", "Basic b3duZXI6"} {
				for _, header := range []string{name, "Grpc-Metadata-" + name} {
					if got := w.ask("POST /v3/kv/put", putK(1), header, value); !strings.HasPrefix(got, "40") {
						t.Errorf("%s: %s: got %s", header, value, got)
					}
				}
			}
		}
		w.want(w.ask("GET /version", ""), "200:") // a probe's connection is not trusted either
		w.want(w.ask("POST /v3/kv/put", putK(1)), "403:")
	}
	w := as("app")
	w.want(w.stream("/v3/watch", strings.NewReader(watchK))(), `"canceled":true`, "permission denied")
	w.want(w.ask("POST /v3/maintenance/snapshot", ""), "403:")
	w.want(w.ask("POST /v3/kv/put", `{"key":"YQ=="}`), `"revision":"2"`) // so no earlier put took effect
	w.want(as("owner").ask("POST /v3/kv/put", putK(1)), `"revision":"3"`)
	// The token admits an anonymous connection before more than its first bytes are read.
	w.want(as("").ask("POST /v3/kv/put", putK(10*mux.AnonymousBytesMax), "Authorization", "Bearer "+token), `"revision":"4"`)
}
