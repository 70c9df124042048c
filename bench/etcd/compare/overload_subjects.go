package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/kv"
)

// subject is a system together with a client, which -overload measures on a cluster of its own.
type subject struct {
	name, title, color string
	system             string
	variant            variant
	// quota is the CPUs of each node. With more, a generator on two CPUs could not offer ten times the
	// capacity. With less, the wait for the next period of the quota would take up much of the deadline.
	quota float64
	cases []string
	// connect returns the client. Its connections end with ctx.
	connect func(ctx context.Context, s side) (access, error)
}

var subjects = []subject{
	{"kvd", "kvd, Go client, puts", kvdColor, "kvd", "", 0.05, []string{caseSteps, caseCommits, caseScans}, throughGo(putOne)},
	{"kvd-tx", "kvd, Go client, transactions", "#8250df", "kvd", "", 0.1, []string{caseSteps, casePause}, throughGo(updateTwo)},
	{"kvd-http", "kvd, HTTP, puts", "#1a7f37", "kvd", "", 0.08, []string{caseSteps, casePause}, throughHTTP},
	{"kvd-etcd", "kvd, etcd's client, puts", "#bc4c00", "kvd", variantEtcd, 0.07, overloadCases, throughEtcd},
	{"etcd", "etcd, puts", etcdColor, "etcd", "", 0.07, overloadCases, throughEtcd},
}

func subjectNames() (names []string) {
	for _, x := range subjects {
		names = append(names, x.name)
	}
	return names
}

// access is the client of a subject.
type access struct {
	small operation   // the request of the steps and the pause
	large load.Target // for large commits and scans
	// lease grants a lease and renews it until ctx ends. alive reports whether it has lasted so far.
	lease func(ctx context.Context, ttl time.Duration) (alive func() bool, err error)
}

var smallValue = randomBytes(scalingValueBytes)

// randomBytes returns a value that cannot be compressed.
func randomBytes(n int) []byte {
	value := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails
	return value
}

func putOne(t load.Target) operation {
	return func(ctx context.Context, n int) error { return t.Put(ctx, scalingKey(n), smallValue) }
}

// updateTwo reads and writes two keys that no other request uses.
func updateTwo(t load.Target) operation {
	return func(ctx context.Context, n int) error {
		a, b := scalingKey(2*n), scalingKey(2*n+1)
		_, err := t.(load.Transactor).Update(ctx, func(ctx context.Context, tx load.Tx) error {
			_, err := tx.GetMany(ctx, a, b)
			tx.Put(a, smallValue)
			tx.Put(b, smallValue)
			return err
		})
		return err
	}
}

// refusalOf reports whether an error is a definite refusal. It returns the server's advice only for
// HTTP, because client libraries follow it by themselves.
func refusalOf(err error) (advice time.Duration, refused bool) {
	if e, ok := errors.AsType[*httpError](err); ok {
		return e.retryAfter, e.status == http.StatusServiceUnavailable
	}
	return 0, errors.Is(err, rpctypes.ErrTooManyRequests) || errors.Is(err, rpctypes.ErrNoLeader) ||
		kv.KindOf(err) == kv.Unavailable && !errors.Is(err, client.ErrAmbiguous)
}

func throughGo(small func(load.Target) operation) func(context.Context, side) (access, error) {
	return func(ctx context.Context, s side) (access, error) {
		c, err := s.(*kvdSide).newClient(ctx, "")
		if err != nil {
			return access{}, err
		}
		context.AfterFunc(ctx, func() { _ = c.Close() })
		lease := func(ctx context.Context, ttl time.Duration) (func() bool, error) {
			l, err := c.GrantLease(ctx, ttl)
			if err != nil {
				return nil, err
			}
			context.AfterFunc(ctx, l.Detach)
			return func() bool { return l.Context().Err() == nil }, nil
		}
		return access{small(targetOf(c, spaceHash8)), targetOf(c, spaceRange), lease}, nil
	}
}

func throughEtcd(ctx context.Context, s side) (access, error) {
	c, err := openEtcd(s.(etcdAPISide).etcdEndpoints(), nil)
	if err != nil {
		return access{}, err
	}
	context.AfterFunc(ctx, func() { _ = c.Close() })
	lease := func(ctx context.Context, ttl time.Duration) (func() bool, error) {
		granted, err := c.Grant(ctx, int64(ttl/time.Second))
		if err != nil {
			return nil, err
		}
		var renewals <-chan *clientv3.LeaseKeepAliveResponse
		if renewals, err = c.KeepAlive(ctx, granted.ID); err != nil {
			return nil, err
		}
		var lost atomic.Bool
		go func() {
			for range renewals { // the client closes the channel once the lease may have expired
			}
			lost.Store(true)
		}()
		return func() bool { return !lost.Load() }, nil
	}
	t := &etcdTarget{client: c}
	return access{putOne(t), t, lease}, nil
}

const (
	// httpConnectionsMax bounds the connections to each node, to stay within the limit of open files.
	httpConnectionsMax = 2048
	// httpMargin is the part of the deadline that is left for the response. A client that gives up
	// first must close its connection.
	httpMargin = 50 * time.Millisecond
)

// httpClient sends HTTP/1.1 requests to all nodes in turn, as a load balancer would.
type httpClient struct {
	client http.Client
	nodes  []string
	next   atomic.Uint64
}

// httpError is a response that reports a failure.
type httpError struct {
	status     int
	retryAfter time.Duration
	body       []byte
}

func (e *httpError) Error() string {
	return fmt.Sprintf("status %d: %s", e.status, bytes.TrimSpace(e.body))
}

func newHTTPClient(ctx context.Context, nodes []string) *httpClient {
	t := &http.Transport{MaxIdleConnsPerHost: httpConnectionsMax, MaxConnsPerHost: httpConnectionsMax, DisableCompression: true}
	context.AfterFunc(ctx, t.CloseIdleConnections)
	return &httpClient{client: http.Client{Transport: t}, nodes: nodes}
}

// call sends a request with the deadline attemptDeadline, and returns the response's body.
func (c *httpClient) call(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptDeadline)
	defer cancel()
	url := fmt.Sprintf("http://%s/v1/%s?timeout=%v", c.nodes[c.next.Add(1)%uint64(len(c.nodes))], path, attemptDeadline-httpMargin)
	q, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r, err := c.client.Do(q)
	if err != nil {
		return nil, err
	}
	defer r.Body.Close()
	if body, err = io.ReadAll(r.Body); err != nil || r.StatusCode < http.StatusMultipleChoices {
		return body, err
	}
	seconds, _ := strconv.Atoi(r.Header.Get("Retry-After")) // 0 without advice
	return nil, &httpError{r.StatusCode, time.Duration(seconds) * time.Second, body}
}

// lease renews three times per TTL, and retries a failed renewal after failurePause.
func (c *httpClient) lease(ctx context.Context, ttl time.Duration) (func() bool, error) {
	var granted struct{ ID string }
	renewed := time.Now()
	body, err := c.call(ctx, http.MethodPost, "_leases", fmt.Appendf(nil, `{"ttl": "%v"}`, ttl))
	if err == nil {
		err = json.Unmarshal(body, &granted)
	}
	if err != nil {
		return nil, err
	}
	var lost atomic.Bool
	expiry := time.AfterFunc(time.Until(renewed.Add(ttl)), func() { lost.Store(true) })
	go func() {
		defer expiry.Stop()
		for ctx.Err() == nil {
			pause(ctx, max(failurePause, time.Until(renewed.Add(ttl/3))))
			sent := time.Now()
			if _, err := c.call(ctx, http.MethodPost, "_leases/"+granted.ID+"/renew", nil); err == nil {
				renewed = sent
				expiry.Reset(time.Until(sent.Add(ttl)))
			}
		}
	}()
	return func() bool { return !lost.Load() }, nil
}

func throughHTTP(ctx context.Context, s side) (access, error) {
	var addresses []string
	for _, m := range s.(*kvdSide).members {
		addresses = append(addresses, m.Address)
	}
	c := newHTTPClient(ctx, addresses)
	put := func(ctx context.Context, n int) error {
		_, err := c.call(ctx, http.MethodPut, spaceHash8+"/keys/"+string(scalingKey(n)), smallValue)
		return err
	}
	// Renewals have their own connections, so that they do not wait in the client.
	return access{small: put, lease: newHTTPClient(ctx, addresses).lease}, nil
}
