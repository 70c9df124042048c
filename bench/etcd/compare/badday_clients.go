package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/client"
)

// loadClient performs numbered writes, each to a separate key, in a way that reveals a write that
// is applied twice. Even numbers create the key on the condition that it is absent, as Kubernetes
// does. Odd numbers are unconditional and increment a count in the key.
type loadClient interface {
	// write reports whether the condition failed, which means that the write was executed twice.
	write(ctx context.Context, n int) (repeated bool, err error)
	// read returns how many times write n was applied, using a linearizable read.
	read(ctx context.Context, n int) (times int, err error)
	// readAll returns that count for every applied write, by write number.
	readAll(ctx context.Context) (map[int]int, error)
}

const loadPrefix = "pods/"

var loadValue = strings.Repeat("x", 2000)

func loadKey(n int) string { return loadPrefix + strconv.Itoa(n) }

func loadNumber(key []byte) (int, error) {
	return strconv.Atoi(strings.TrimPrefix(string(key), loadPrefix))
}

// etcdLoadClient takes the count from the version of a key.
type etcdLoadClient struct{ client *clientv3.Client }

func (c etcdLoadClient) write(ctx context.Context, n int) (bool, error) {
	key := loadKey(n)
	if n%2 == 1 {
		_, err := c.client.Put(ctx, key, loadValue)
		return false, err
	}
	r, err := c.client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).Then(clientv3.OpPut(key, loadValue)).Commit()
	return err == nil && !r.Succeeded, err
}

func (c etcdLoadClient) read(ctx context.Context, n int) (int, error) {
	r, err := c.client.Get(ctx, loadKey(n))
	if err != nil || len(r.Kvs) == 0 {
		return 0, err
	}
	return int(r.Kvs[0].Version), nil
}

func (c etcdLoadClient) readAll(ctx context.Context) (map[int]int, error) {
	r, err := c.client.Get(ctx, loadPrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return nil, err
	}
	applied := map[int]int{}
	for _, p := range r.Kvs {
		n, err := loadNumber(p.Key)
		if err != nil {
			return nil, err
		}
		applied[n] = int(p.Version)
	}
	return applied, nil
}

// kvdLoadClient counts by adding 1 to a key.
type kvdLoadClient struct{ client *client.Client }

func (c kvdLoadClient) write(ctx context.Context, n int) (bool, error) {
	key := []byte(loadKey(n))
	if n%2 == 1 {
		_, _, err := c.client.Add(ctx, key, 1)
		return false, err
	}
	_, err := c.client.CompareAndSet(ctx, key, client.Absent(), []byte(loadValue))
	if errors.Is(err, client.ErrCAS) {
		return true, nil
	}
	return false, err
}

func (c kvdLoadClient) read(ctx context.Context, n int) (int, error) {
	p, err := c.client.Get(ctx, []byte(loadKey(n)))
	switch {
	case errors.Is(err, client.ErrNotFound) && !errors.Is(err, client.ErrNoKeyspace):
		return 0, nil
	case err != nil:
		return 0, err
	}
	return timesApplied(p.Value)
}

func timesApplied(value []byte) (int, error) {
	if string(value) == loadValue {
		return 1, nil
	}
	return strconv.Atoi(string(value))
}

func (c kvdLoadClient) readAll(ctx context.Context) (map[int]int, error) {
	applied := map[int]int{}
	for p, err := range c.client.Scan(ctx, client.Prefix([]byte(loadPrefix))) {
		if err != nil {
			return nil, err
		}
		n, err := loadNumber(p.Key)
		if err == nil {
			applied[n], err = timesApplied(p.Value)
		}
		if err != nil {
			return nil, fmt.Errorf("key %q: %w", p.Key, err)
		}
	}
	return applied, nil
}
