package conformance

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// tlsConfig returns nil for a cluster without TLS.
func (p *program) tlsConfig() *tls.Config {
	dir := p.login.certs
	if dir == "" {
		return nil
	}
	ca, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	p.must(err)
	c := &tls.Config{RootCAs: x509.NewCertPool()}
	if c.RootCAs.AppendCertsFromPEM(ca); p.login.token == "" {
		pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key"))
		p.must(err)
		c.Certificates = []tls.Certificate{pair}
	}
	return c
}

func (l login) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + l.token}, nil
}

func (login) RequireTransportSecurity() bool { return true }

func dialGRPC(p *program, address string) connection {
	transport := insecure.NewCredentials()
	if c := p.tlsConfig(); c != nil {
		transport = credentials.NewTLS(c)
	}
	options := []grpc.DialOption{grpc.WithNoProxy(), grpc.WithTransportCredentials(transport)}
	if p.login.token != "" {
		options = append(options, grpc.WithPerRPCCredentials(p.login))
	}
	c, err := grpc.NewClient("passthrough:///"+address, options...)
	p.must(err)
	return c
}

// httpConnection sends the calls of the generated gRPC clients as the HTTP requests of
// docs/build/api.md.
type httpConnection struct {
	http.Client
	p           *program
	base, token string
}

// callKey is the context key of the call to which a request belongs.
type callKey struct{}

var routes = map[string]string{
	"Get": "GET {keyspace}/keys/{key}", "Put": "PUT {keyspace}/keys/{key}", "Delete": "DELETE {keyspace}/keys/{key}",
	"Scan": "POST {keyspace}/scan", "Count": "GET {keyspace}/count", "List": "GET {keyspace}/list",
	"History": "GET {keyspace}/history/{key}", "DeleteRange": "DELETE {keyspace}/keys", "Add": "POST {keyspace}/counters/{key}",
	"GetTTL": "GET {keyspace}/ttl/{key}", "RenewTTL": "PUT {keyspace}/ttl/{key}", "Watch": "POST {keyspace}/watch",
	"Read": "POST {keyspace}/read", "Commit": "POST {keyspace}/commit", "Outcome": "POST _outcome", "Nodes": "GET _nodes",
	"AddIf": "POST {keyspace}/add-if/{key}", "CreateKeyspace": "POST _keyspaces", "ListKeyspaces": "GET _keyspaces",
	"EstimateSize": "GET {keyspace}/size", "DeleteBatch": "POST {keyspace}/delete-batch",
	"GrantLease": "POST _leases", "RevokeLease": "DELETE _leases/{id}",
	"Lock": "POST _locks/{name}", "Unlock": "DELETE _locks/{name}", "GetLock": "GET _locks/{name}",
	"Join": "POST _groups/{group}/members/{name}", "Leader": "GET _groups/{group}/leader",
	"Elect": "POST _groups/{group}/candidates/{name}", "Resign": "DELETE _groups/{group}/candidates/{name}",
}

var (
	placeholder = regexp.MustCompile(`{\w+}`)
	bytesFields = []string{"key", "value", "prefix", "start", "end", "data", "next_start"}
)

func dialHTTP(p *program, address string) connection {
	h := &httpConnection{p: p, base: "https://" + address, token: p.login.token}
	if h.Transport = (&http.Transport{TLSClientConfig: p.tlsConfig()}); p.login.certs == "" {
		h.base = "http://" + address
	}
	return h
}

func (h *httpConnection) Close() error {
	h.CloseIdleConnections()
	return nil
}

// respell returns a JSON value in which change has replaced every field that holds a string.
func respell(v any, change func(name, value string) (string, string)) any {
	switch v := v.(type) {
	case []any:
		for i := range v {
			v[i] = respell(v[i], change)
		}
	case map[string]any:
		fields := map[string]any{}
		for name, value := range v {
			if text, is := value.(string); is {
				name, value = change(name, text)
			}
			fields[name] = respell(value, change)
		}
		return fields
	}
	return v
}

// requestFields returns the fields of a message. Bytes are text if they can be and asText is set.
func requestFields(m any, asText bool) map[string]any {
	var fields any
	encoded, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m.(proto.Message))
	if err = errors.Join(err, json.Unmarshal(encoded, &fields)); err != nil {
		panic(err)
	}
	return respell(fields, func(name, value string) (string, string) {
		if !slices.Contains(bytesFields, name) {
			return name, value
		}
		if b, _ := base64.StdEncoding.DecodeString(value); asText && utf8.Valid(b) {
			return name, string(b)
		}
		return name + "_base64", value
	}).(map[string]any)
}

func (h *httpConnection) send(ctx context.Context, name string, m any) (*http.Response, error) {
	c, start := ctx.Value(callKey{}).(call), time.Now()
	fields, header, query := requestFields(m, c.spelled(1)), http.Header{}, url.Values{}
	take := func(name string) string {
		text, _ := fields[name].(string)
		encoded, _ := fields[name+"_base64"].(string)
		b, _ := base64.StdEncoding.DecodeString(encoded)
		delete(fields, name)
		delete(fields, name+"_base64")
		return text + string(b)
	}
	method, target, _ := strings.Cut(routes[name], " ")
	target = placeholder.ReplaceAllStringFunc(target, func(field string) string { return url.PathEscape(take(strings.Trim(field, "{}"))) })
	if c.spelled(2) {
		target = strings.ReplaceAll(target, "%2F", "/")
	}
	if fields["idempotency_key"] != nil && name != "Outcome" && c.spelled(3) {
		header.Set("Idempotency-Key", take("idempotency_key"))
	}
	if fields["expect"] != nil {
		if delete(fields, "expect"); c.If == "absent" {
			header.Set("If-None-Match", "*")
		} else if c.If == "exists" {
			header.Set("If-Match", "*")
		} else {
			header.Set("If-Match", fmt.Sprintf(`"%d"`, c.IfVersion))
		}
	}
	body := []byte(take("value"))
	if method != http.MethodPost && method != http.MethodPut && c.spelled(4) {
		query.Set("method", method)
		method = http.MethodPost
	}
	if fields["lease"] != nil && c.Lease != 0 && c.spelled(5) {
		fields["lease"] = fmt.Sprintf("%#x", c.Lease)
	}
	if method == http.MethodPost {
		body, _ = json.Marshal(fields) // they were decoded from JSON
		clear(fields)
	}
	for name, value := range fields {
		query.Set(name, fmt.Sprint(value))
	}
	if name != "Watch" {
		query.Set("timeout", cluster.Patience.String())
	}
	if target += "?" + query.Encode(); h.token != "" {
		header.Set("Authorization", "Bearer "+h.token)
		if len(target) > 2<<10 { // the first request of such a connection must be short
			if err := h.Invoke(ctx, "Nodes", &apipb.NodesRequest{}, &apipb.NodesResponse{}); err != nil {
				return nil, err
			}
		}
	}
	q, err := http.NewRequestWithContext(ctx, method, h.base+"/v1/"+target, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	q.Header = header
	h.p.discount(start)
	return h.Do(q)
}

// decodeResponse fills a message from JSON, or returns the error that the JSON reports.
func (h *httpConnection) decodeResponse(body []byte, m any) error {
	if h.p.timed && decodeOnce(body, m) == nil {
		return nil
	}
	var failure struct{ Error *refusal }
	var fields any
	if err := errors.Join(json.Unmarshal(body, &failure), json.Unmarshal(body, &fields)); err != nil {
		return refusal{"malformed_response", string(body)}
	}
	if failure.Error != nil {
		return *failure.Error
	}
	body, _ = json.Marshal(respell(fields, func(name, value string) (string, string) {
		if slices.Contains(bytesFields, name) {
			value = base64.StdEncoding.EncodeToString([]byte(value))
		}
		return strings.TrimSuffix(name, "_base64"), value
	}))
	if err := protojson.Unmarshal(body, m.(proto.Message)); err != nil {
		return refusal{"malformed_response", err.Error()}
	}
	return nil
}

func (h *httpConnection) Invoke(ctx context.Context, method string, request, response any, _ ...grpc.CallOption) error {
	a, err := h.send(ctx, path.Base(method), request)
	if err != nil {
		return err
	}
	defer a.Body.Close()
	body, err := io.ReadAll(a.Body)
	if err != nil {
		return err
	}
	got, isGet := response.(*apipb.GetResponse)
	if isGet && a.StatusCode == http.StatusOK {
		version, _ := strconv.ParseUint(strings.Trim(a.Header.Get("ETag"), `"`), 10, 64) // 0 differs from the model
		got.Found, got.Pair = true, &apipb.Pair{Key: request.(*apipb.GetRequest).Key, Value: body, Version: version}
		if at, err := time.Parse(time.RFC3339, a.Header.Get("Kvd-Expires-At")); err == nil {
			got.Pair.ExpiresAt = timestamppb.New(at)
		}
		return nil
	}
	switch err = h.decodeResponse(body, response); {
	case (err == nil) != (a.StatusCode == http.StatusOK):
		return refusal{"malformed_response", fmt.Sprint(a.Status, ": ", err)}
	case isGet && apiKind(err) == "key_not_found":
		return nil
	}
	return err
}

func (h *httpConnection) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return &httpStream{ctx: ctx, connection: h, name: path.Base(method)}, nil
}

// httpStream is a stream of JSON lines, which ends with its context.
type httpStream struct {
	grpc.ClientStream
	ctx        context.Context
	connection *httpConnection
	name       string
	lines      *json.Decoder
}

func (s *httpStream) SendMsg(m any) error {
	a, err := s.connection.send(s.ctx, s.name, m)
	if err == nil {
		s.lines = json.NewDecoder(a.Body)
		context.AfterFunc(s.ctx, func() { _ = a.Body.Close() })
	}
	return err
}

func (*httpStream) CloseSend() error { return nil }

func (s *httpStream) RecvMsg(m any) error {
	var line json.RawMessage
	if err := s.lines.Decode(&line); err != nil {
		return err
	}
	return s.connection.decodeResponse(line, m)
}
