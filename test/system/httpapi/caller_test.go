package httpapi

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// patience is the timeout of every request that gives none itself. The default of ten seconds can
// pass on a busy machine.
const patience = cluster.Patience

// caller sends requests to a cluster as one user. Each request goes to the next node, so every test
// also shows that calls leave no state behind.
type caller struct {
	*testing.T
	ctx     context.Context
	cluster *cluster.Cluster
	admin   *client.Client
	file    *description
	tls     *tls.Config // nil for a cluster without TLS
	http    *http.Client
	token   string
	nodes   []*cluster.Node
	turn    *int
}

func newCaller(t *testing.T, c *cluster.Cluster) caller {
	s := caller{T: t, ctx: t.Context(), cluster: c, admin: c.Client(t), file: &description{}, nodes: c.Nodes, turn: new(int)}.withCertificate(kv.UserAdmin)
	a := s.open("GET", "openapi.json", nil)
	defer a.Body.Close()
	s.ok(json.NewDecoder(a.Body).Decode(&s.file.root))
	return s
}

// in returns the caller for a subtest.
func (s caller) in(t *testing.T) caller {
	ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
	t.Cleanup(cancel)
	s.T, s.ctx, s.turn = t, ctx, new(int)
	return s
}

// only returns a caller that uses only some nodes.
func (s caller) only(nodes ...*cluster.Node) caller {
	s.nodes = nodes
	return s
}

// withCertificate returns the caller that presents the certificate of a user, or none for "".
func (s caller) withCertificate(user string) caller {
	if s.cluster.CA != nil {
		dir := s.cluster.Certs(user)
		ca, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
		s.ok(err)
		s.tls = &tls.Config{RootCAs: x509.NewCertPool()}
		s.tls.RootCAs.AppendCertsFromPEM(ca)
		if pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key")); err == nil {
			s.tls.Certificates = []tls.Certificate{pair}
		}
	}
	s.http = &http.Client{Transport: &http.Transport{TLSClientConfig: s.tls.Clone(), ForceAttemptHTTP2: true}} // like curl, it offers h2 too
	s.Cleanup(s.http.CloseIdleConnections)
	return s
}

func writes(keyspace, prefix string) client.Grant {
	return client.Grant{Verb: client.VerbWrite, Keyspace: keyspace, Prefix: append([]byte(nil), prefix...)}
}

func reads(keyspace, prefix string) client.Grant {
	return client.Grant{Verb: client.VerbRead, Keyspace: keyspace, Prefix: append([]byte(nil), prefix...)}
}

// user adds a user, and returns the caller that presents its token.
func (s caller) user(name string, grants ...client.Grant) caller {
	s.Helper()
	s.ok(s.admin.Admin().AddUser(s.ctx, name))
	for _, g := range grants {
		s.ok(s.admin.Admin().Grant(s.ctx, name, g))
	}
	token, err := s.admin.Admin().NewToken(s.ctx, name)
	s.ok(err)
	s = s.withCertificate("")
	s.token = token
	for _, n := range s.nodes { // a change waits only briefly for a busy node
		s.cluster.Eventually(s, "the token", func() error { return s.only(n).send("GET", "_nodes", "").is(http.StatusOK) })
	}
	return s
}

// grpc returns a connection to a node, with the caller's certificate.
func (s caller) grpc(n *cluster.Node) *grpc.ClientConn {
	c, err := grpc.NewClient("passthrough:///"+n.Address, grpc.WithNoProxy(), grpc.WithTransportCredentials(credentials.NewTLS(s.tls)))
	s.ok(err)
	s.Cleanup(func() { _ = c.Close() })
	return c
}

func (s caller) ok(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s caller) equal(got, want any) {
	s.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.Fatalf("got %.300s, want %.300s", fmt.Sprint(got), fmt.Sprint(want))
	}
}

// request builds a request for the next node. headers are names and values in turn.
func (s caller) request(method, path string, body io.Reader, headers ...string) *http.Request {
	*s.turn++
	scheme := "https://"
	if s.tls == nil {
		scheme = "http://"
	}
	r, err := http.NewRequestWithContext(s.ctx, method, scheme+s.nodes[*s.turn%len(s.nodes)].Address+"/v1/"+path, body)
	s.ok(err)
	if !r.URL.Query().Has("timeout") && !strings.Contains(path, "watch") {
		r.URL.RawQuery = strings.TrimPrefix(r.URL.RawQuery+"&timeout="+patience.String(), "&")
	}
	if s.token != "" {
		r.Header.Set("Authorization", "Bearer "+s.token)
	}
	for ; len(headers) > 0; headers = headers[2:] {
		if r.Header.Set(headers[0], headers[1]); headers[0] == "Host" {
			r.Host = headers[1]
		}
	}
	return r
}

func (s caller) open(method, path string, body io.Reader, headers ...string) *http.Response {
	s.Helper()
	a, err := s.http.Do(s.request(method, path, body, headers...))
	s.ok(err)
	return a
}

// reply is a response, or one line of a stream.
type reply struct {
	*http.Response
	text string
	json any
}

// get returns an element of the JSON body, such as "pairs.0.key", as text.
func (r reply) get(path string) string { return fmt.Sprint(at(r.json, strings.Split(path, ".")...)) }

// each returns one field of every element of a list.
func (r reply) each(list, field string) (all []any) {
	items, _ := at(r.json, list).([]any)
	for _, item := range items {
		all = append(all, at(item, field))
	}
	return all
}

func (r reply) is(status int) error {
	if r.StatusCode != status {
		return fmt.Errorf("%s %.200s: status %d, want %d: %.500s", r.Request.Method, r.Request.URL, r.StatusCode, status, r.text)
	}
	return nil
}

// otherClients matches the names of the Go client and the flags of kvcli.
var otherClients = regexp.MustCompile(`\bWith[A-Z]|\b(Client|Tx|client)\.[A-Z]|[a-z]Error\b|\b(Resume|Token|Strong)\b|--token`)

// checked compares a response with the OpenAPI file.
func (s caller) checked(a *http.Response, sent, text string) reply {
	s.Helper()
	r := reply{Response: a, text: text}
	schema, err := s.file.responseSchema(a)
	if err == nil && schema != nil {
		_ = json.Unmarshal([]byte(text), &r.json) // checkJSON reports the error
		err = s.file.checkJSON(schema, text)
	}
	if err == nil && a.StatusCode < 400 {
		err = s.file.checkRequest(a.Request, sent)
	}
	if err != nil {
		s.Errorf("%s %.200s differs from the OpenAPI file: %v\n%.500s", a.Request.Method, a.Request.URL, err, text)
	}
	if message := r.get("error.message"); otherClients.MatchString(message) {
		s.Errorf("%s %.200s has a remedy for another client: %.500s", a.Request.Method, a.Request.URL, message)
	}
	if h := a.Header; h.Get("X-Content-Type-Options") != "nosniff" || h.Get("Access-Control-Allow-Origin") != "" {
		s.Errorf("%s %.200s has the headers %v", a.Request.Method, a.Request.URL, h)
	}
	return r
}

func (s caller) read(a *http.Response, sent string) reply {
	s.Helper()
	defer a.Body.Close()
	text, err := io.ReadAll(a.Body)
	s.ok(err)
	return s.checked(a, sent, string(text))
}

func (s caller) send(method, path, body string, headers ...string) reply {
	s.Helper()
	return s.read(s.open(method, path, strings.NewReader(body), headers...), body)
}

// must sends a request that must succeed.
func (s caller) must(method, path, body string, headers ...string) reply {
	s.Helper()
	r := s.send(method, path, body, headers...)
	s.ok(r.is(http.StatusOK))
	return r
}

// fails sends a request that must fail with a status and a kind, such as "409 conflict".
func (s caller) fails(want, method, path, body string, headers ...string) reply {
	s.Helper()
	r := s.send(method, path, body, headers...)
	if got := fmt.Sprint(r.StatusCode, " ", r.get("error.kind")); got != want {
		s.Fatalf("%s %.200s %.200s: got %s, want %s: %.500s", method, path, body, got, want, r.text)
	}
	return r
}

// later sends a request in the background. The returned function waits for its response.
func (s caller) later(method, path, body string, headers ...string) func() reply {
	r, done := s.request(method, path, strings.NewReader(body), headers...), make(chan struct{})
	var a *http.Response
	var err error
	go func() {
		defer close(done)
		a, err = s.http.Do(r)
	}()
	return func() reply {
		s.Helper()
		<-done
		s.ok(err)
		return s.read(a, body)
	}
}

// stream opens a stream. The returned function waits for its next line.
func (s caller) stream(method, path, body string) (next func() reply, _ io.Closer) {
	s.Helper()
	a := s.open(method, path, strings.NewReader(body))
	s.Cleanup(func() { _ = a.Body.Close() })
	lines := bufio.NewReader(a.Body)
	return func() reply {
		s.Helper()
		line, err := lines.ReadString('\n')
		s.ok(err)
		return s.checked(a, body, line)
	}, a.Body
}

// change returns the next line of a watch that is not only a report of progress.
func change(next func() reply) reply {
	for {
		if r := next(); r.get("events") != "[]" {
			return r
		}
	}
}

// state returns the fields that a commit copies from the response of a read, with a final comma.
func (r reply) state() string {
	keyspaces, _ := json.Marshal(at(r.json, "keyspaces")) // it was decoded from JSON
	return `"read_timestamp":"` + r.get("read_timestamp") + `","keyspaces":` + string(keyspaces) + `,`
}

func (s caller) lease() string { return s.must("POST", "_leases?ttl=10m", "").get("id") }

// gone waits until a key of the keyspace "shop" has been deleted.
func (s caller) gone(key string) {
	s.Helper()
	s.cluster.Eventually(s, "the deletion of "+key, func() error { return s.send("GET", "shop/keys/"+key, "").is(http.StatusNotFound) })
}

// metric returns the values of a node's series that match a pattern.
func (s caller) metric(n *cluster.Node, pattern string) (values []string) {
	a, err := s.http.Get("http://" + n.Admin + "/metrics")
	s.ok(err)
	defer a.Body.Close()
	text, err := io.ReadAll(a.Body)
	s.ok(err)
	for _, m := range regexp.MustCompile(`(?m)^`+pattern+` (.*)$`).FindAllSubmatch(text, -1) {
		values = append(values, string(m[len(m)-1]))
	}
	return values
}
