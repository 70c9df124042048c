package memory

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// canceledUploads ends large commits of one client at various points, and overwrites their values
// at once. A commit must then be stored as it was submitted, or not at all, as its result says.
func (w *world) canceledUploads(t *testing.T) {
	const values = 6
	db := w.Client(t)
	router := db.Admin().Router()
	keyspace, err := router.OrdinaryKeyspace(w.ctx, db.Keyspace())
	if err != nil {
		t.Fatal(err)
	}
	try := func(name string, timeout time.Duration) *kv.Error {
		ctx, cancel := context.WithTimeout(w.ctx, timeout)
		defer cancel()
		value, call := bytes.Repeat([]byte{1}, len(megabyte)), router.NewCall()
		defer call.Release()
		var keys [][]byte
		for i := range values {
			keys = append(keys, fmt.Append(nil, "upload/", name, "/", i))
			call.Commit.Writes = append(call.Commit.Writes, kv.Write{Kind: kv.WritePut, Key: keyspace.FullKey(keys[i]), Value: value})
		}
		call.Op = routing.Op{Key: call.Commit.Writes[0].Key, Request: kv.Request{Commit: &call.Commit}}
		_, result := call.Do(ctx)
		clear(value)
		pairs, err := db.GetMany(w.ctx, keys)
		if err != nil {
			t.Error(err)
		}
		stored := 0
		for _, p := range pairs {
			stored += bytes.Count(p.Value, []byte{1})
		}
		whole := stored == values*len(megabyte)
		if result == nil && !whole || stored > 0 && (!whole || result != nil && result.Kind != kv.Ambiguous) {
			t.Errorf("commit %s returned %v, and %d of its bytes are stored", name, result, stored)
		}
		return result
	}
	var all sync.WaitGroup
	for worker := range 3 {
		all.Go(func() {
			for timeout := time.Millisecond; try(fmt.Sprint(worker, "/", timeout), timeout) != nil && w.ctx.Err() == nil; {
				timeout *= 2
			}
		})
	}
	all.Wait()
}
