package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/internal/load"
)

// spaceEtcd names the keyspace that etcd clients access. In kvd, it is the keyspace that
// the etcd port serves. In etcd, it stands for the whole store.
const spaceEtcd = "etcd"

// etcdAPISide is a side that serves the etcd API.
type etcdAPISide interface {
	side
	// etcdEndpoints returns the address of each server's etcd port.
	etcdEndpoints() []string
	// etcdTLS returns the client TLS configuration for those ports, or nil for plaintext.
	etcdTLS() *tls.Config
}

// connections holds the etcd clients of each side. They stay open while the side is suspended.
type connections map[string][]*clientv3.Client

// to returns n clients of s, and opens more if necessary. As in etcd's own benchmark, each client
// connects to a single server, assigned round-robin.
func (c connections) to(s etcdAPISide, n int) ([]*clientv3.Client, error) {
	name, endpoints := s.processes().side, s.etcdEndpoints()
	for i := len(c[name]); i < n; i++ {
		one, err := openEtcd(endpoints[i%len(endpoints):i%len(endpoints)+1], s.etcdTLS())
		if err != nil {
			return nil, err
		}
		c[name] = append(c[name], one)
	}
	return c[name][:n], nil
}

func (c connections) close() {
	for _, all := range c {
		for _, one := range all {
			_ = one.Close()
		}
	}
}

// etcdPool spreads the requests of many workers over several etcd clients. The server may be etcd
// or kvd.
type etcdPool struct {
	clients []*clientv3.Client
	next    atomic.Uint64
}

// one returns a target for the next client in round-robin order.
func (t *etcdPool) one() *etcdTarget {
	return &etcdTarget{client: t.clients[t.next.Add(1)%uint64(len(t.clients))]}
}

// Describe implements load.Describer.
func (t *etcdPool) Describe() load.Description {
	return load.Description{Name: "etcd's client", Facts: map[string]string{"connections": fmt.Sprint(len(t.clients))}}
}

// ErrorKind implements load.Classifier.
func (t *etcdPool) ErrorKind(err error) string { return t.one().ErrorKind(err) }

// Get implements load.Target.
func (t *etcdPool) Get(ctx context.Context, key []byte) (load.Record, error) {
	return t.one().Get(ctx, key)
}

// Put implements load.Target.
func (t *etcdPool) Put(ctx context.Context, key, value []byte) error {
	return t.one().Put(ctx, key, value)
}

// Scan implements load.Target.
func (t *etcdPool) Scan(ctx context.Context, start, end []byte, limit int) ([]load.Record, error) {
	return t.one().Scan(ctx, start, end, limit)
}

// CompareAndSet implements load.Target.
func (t *etcdPool) CompareAndSet(ctx context.Context, key []byte, version uint64, value []byte) error {
	return t.one().CompareAndSet(ctx, key, version, value)
}

// preparer is a target that needs setup before each turn.
type preparer interface {
	prepare(ctx context.Context) error
}

// prepare compacts the history of earlier turns, as a Kubernetes control plane does every few
// minutes.
func (t *etcdPool) prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, compactionMax)
	defer cancel()
	c := t.one().client
	now, err := c.Get(ctx, "~")
	if err != nil {
		return err
	}
	if _, err = c.Compact(ctx, now.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
		return fmt.Errorf("compaction: %w", err)
	}
	return nil
}
