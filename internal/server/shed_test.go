package server

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// overloaded is a backend that expects all calls, or none.
type overloaded struct {
	fake
	admission.Shedder
	expects  bool
	refusals atomic.Int32
}

func (o *overloaded) Port() admission.Port          { return admission.Port{Shedder: o} }
func (o *overloaded) ExpectCall(time.Duration) bool { return o.expects }

func (o *overloaded) AdmitCall(context.Context, int, time.Duration) (func(bool), *kv.Error) {
	return func(bool) {}, nil
}

func (o *overloaded) CountRefusal(*kv.Error) { o.refusals.Add(1) }

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func serveOn(t *testing.T, l net.Listener, b Backend) {
	s := Register(grpc.NewServer(GRPCOptions()...), b, Options{})
	d := mux.Open(l, s.Protocols(), mux.Options{})
	t.Cleanup(func() {
		s.Close()
		d.Close()
	})
}

// A new connection costs more than a refusal, so a shed request must leave its own usable.
func TestHTTPShedsOnlyNewWork(t *testing.T) {
	l, backend := listen(t), &overloaded{}
	serveOn(t, l, backend)
	client := http.Client{Transport: &http.Transport{MaxConnsPerHost: 1}}
	defer client.CloseIdleConnections()
	var connections atomic.Int32
	ctx := httptrace.WithClientTrace(context.Background(), &httptrace.ClientTrace{
		ConnectStart: func(string, string) { connections.Add(1) },
	})
	shed := func(method, path, body string) bool {
		t.Helper()
		q, err := http.NewRequestWithContext(ctx, method, "http://"+l.Addr().String()+path+"?timeout=50ms", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		r, err := client.Do(q)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		var answer struct {
			Error struct{ Kind, Message string }
		}
		if err := json.NewDecoder(r.Body).Decode(&answer); err != nil {
			t.Fatal(err)
		}
		return r.StatusCode == http.StatusServiceUnavailable && r.Header.Get("Retry-After") != "" &&
			answer.Error.Kind == "unavailable" && answer.Error.Message == admission.ErrShed.Message
	}
	if !shed(http.MethodPut, "/v1/default/keys/k", "value") || !shed(http.MethodGet, "/v1/default/keys/k", "") {
		t.Error("new work was not shed")
	}
	if shed(http.MethodPost, "/v1/_leases/1/renew", "") {
		t.Error("a renewal was shed")
	}
	if c, r := connections.Load(), backend.refusals.Load(); c != 1 || r != 2 {
		t.Errorf("got %d connections and %d counted refusals, want 1 and 2", c, r)
	}
}
