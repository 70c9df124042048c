package main

import (
	"context"
	"fmt"
	"hash/maphash"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// guardedTarget updates keys as the Kubernetes API server does. A put is conditional on the key's
// cached revision. If the condition fails, the response carries the current object, and the put is
// retried with its revision.
type guardedTarget struct {
	*etcdPool
	known revisionCache
}

// revisionCache holds the newest known revision of each key, like the API server's cache. It has no
// pointers, because the garbage collector would take CPU time from the servers to follow them. A
// hash collision costs only a retry.
type revisionCache struct {
	mu     sync.Mutex
	byHash map[uint64]int64
}

var keySeed = maphash.MakeSeed()

// get returns 0, the revision of an absent key, if the key is unknown.
func (c *revisionCache) get(key []byte) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byHash[maphash.Bytes(keySeed, key)]
}

func (c *revisionCache) set(key []byte, revision int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byHash == nil {
		c.byHash = map[uint64]int64{}
	}
	c.byHash[maphash.Bytes(keySeed, key)] = revision
}

// prepare compacts the history and caches the revisions of all keys.
func (t *guardedTarget) prepare(ctx context.Context) error {
	if err := t.etcdPool.prepare(ctx); err != nil {
		return err
	}
	const page = 10_000
	for from := "\x00"; ; {
		r, err := t.one().client.Get(ctx, from, clientv3.WithFromKey(), clientv3.WithLimit(page), clientv3.WithKeysOnly())
		if err != nil {
			return fmt.Errorf("revisions of all keys: %w", err)
		}
		for _, p := range r.Kvs {
			t.known.set(p.Key, p.ModRevision)
		}
		if !r.More {
			return nil
		}
		from = string(r.Kvs[len(r.Kvs)-1].Key) + "\x00"
	}
}

// Put implements bench.Target.
func (t *guardedTarget) Put(ctx context.Context, key, value []byte) error {
	k, c := string(key), t.one().client
	for revision := t.known.get(key); ; {
		r, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(k), "=", revision)).
			Then(clientv3.OpPut(k, string(value))).Else(clientv3.OpGet(k)).Commit()
		if err != nil {
			return err
		}
		if r.Succeeded {
			t.known.set(key, r.Header.Revision)
			return nil
		}
		revision = 0
		for _, p := range r.Responses[0].GetResponseRange().Kvs {
			revision = p.ModRevision
		}
	}
}
