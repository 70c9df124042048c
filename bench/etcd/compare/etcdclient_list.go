package main

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/internal/load/ycsb"
)

// listPage is the page size of Kubernetes list requests.
const listPage = 500

// measureLists repeatedly lists all objects of the point.
func measureLists(ctx context.Context, v *trialRun) (figures, error) {
	f := unknown()
	before, err := serverCPU(v.side.processes())
	if err != nil {
		return f, err
	}
	began, rows := time.Now(), 0
	for rows == 0 || time.Since(began) < v.length {
		if err := v.target.list(ctx, v.objects, listPage); err != nil {
			return f, err
		}
		rows += v.objects
	}
	elapsed := time.Since(began)
	after, err := serverCPU(v.side.processes())
	f[opsPerSecond] = float64(rows) / elapsed.Seconds()
	f[serverCPUMicros] = float64((after - before).Microseconds()) / float64(rows)
	return f, err
}

// list reads the given number of objects in pages, all at the revision of the first page.
func (t *etcdPool) list(ctx context.Context, objects int, page int64) error {
	end := clientv3.WithRange(string(ycsb.AppendKey(nil, uint64(objects), ycsb.Ordered)))
	options := []clientv3.OpOption{end, clientv3.WithLimit(page)}
	found := 0
	for from := ycsb.KeyPrefix; ; {
		r, err := t.one().client.Get(ctx, from, options...)
		if err != nil {
			return fmt.Errorf("a page after %d objects: %w", found, err)
		}
		if want := int64(objects - found); r.Count != want {
			return fmt.Errorf("a page after %d objects counts %d, not %d", found, r.Count, want)
		}
		if found == 0 {
			options = append(options, clientv3.WithRev(r.Header.Revision))
		}
		found += len(r.Kvs)
		if !r.More {
			break
		}
		from = string(r.Kvs[len(r.Kvs)-1].Key) + "\x00"
	}
	if found != objects {
		return fmt.Errorf("a list has %d objects, not %d", found, objects)
	}
	return nil
}
