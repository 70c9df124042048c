package index

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/expiry"
	"github.com/kvd-db/kvd/internal/expiry/index/lookup"
	"github.com/kvd-db/kvd/internal/expiry/index/sweep"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// cluster implements sweep.Cluster on a real cluster, for one sweep. Its calls fail once ctx is
// done.
type cluster struct {
	*Sweeper
	ctx context.Context
}

// Times returns the local clock, and the router's observed and estimated timestamps.
func (c cluster) Times() sweep.Times {
	observed, _ := c.options.Router.Observed()
	return sweep.Times{
		Clock: kv.Instant(time.Since(c.started)), Observed: observed, Present: c.options.Router.Present(),
	}
}

// ClusterTime queries the core's leader for cluster time.
func (c cluster) ClusterTime() (*kv.ClusterTime, *kv.Error) {
	return c.options.Router.ClusterTime(c.ctx, kv.KeyspaceExpiry)
}

// Scan returns up to limit rows of the expiry index in the span.
func (c cluster) Scan(keys kv.Span, limit int) ([]kv.Row, *kv.Error) {
	return lookup.Store{Router: c.options.Router, Context: c.ctx}.Rows(keys, 0, limit)
}

// Commit runs one commit per list of writes, concurrently, and returns the error of each. within is
// their common timeout.
func (c cluster) Commit(all [][]kv.Write, within time.Duration) []*kv.Error {
	ctx, cancel := context.WithTimeout(c.ctx, within)
	defer cancel()
	calls := make([]*router.ClientCall, len(all))
	for i, writes := range all {
		call := c.options.Router.NewCall()
		call.Commit = kv.Commit{Writes: writes}
		call.Op = routing.Op{Key: writes[0].Key, Split: true, Request: kv.Request{Commit: &call.Commit}}
		call.Start(ctx)
		calls[i] = call
	}
	errs := make([]*kv.Error, len(all))
	for i, call := range calls {
		_, errs[i] = call.Finish(ctx)
		c.options.Router.ReportRetry("removing expired keys", errs[i])
		call.Release()
	}
	return errs
}

// versionsTimeout keeps an unavailable partition from delaying the others for long.
const versionsTimeout = 5 * time.Second

// Versions implements sweep.Cluster. It scans each key, because only a scan can omit values.
func (c cluster) Versions(keys []kv.Key) (all []kv.Timestamp, first *kv.Error) {
	const inFlightMax = 64
	for part := range slices.Chunk(keys, inFlightMax) {
		ctx, cancel := context.WithTimeout(c.ctx, versionsTimeout)
		calls := make([]*router.ClientCall, len(part))
		for i, k := range part {
			calls[i] = c.options.Router.NewCall()
			calls[i].Op = routing.Op{
				Key:     k,
				Request: kv.Request{Scan: &kv.Scan{Span: kv.Span{Start: k, End: k.Next()}, KeysOnly: true, Keys: 1}},
			}
			calls[i].Start(ctx)
		}
		for _, call := range calls {
			switch a, err := call.Finish(ctx); {
			case err != nil:
				first = cmp.Or(first, err)
			case len(a.Rows) > 0 && a.Rows[0].Version != 0:
				all = append(all, a.Rows[0].Version)
			case len(a.Rows) > 0 || len(a.Resume) > 0:
				first = kv.Errorf(kv.Unavailable, "a scan of one key was incomplete").
					WithRemedy("; try again")
			default:
				all = append(all, 0)
			}
			call.Release()
		}
		cancel()
		if first != nil {
			return nil, first
		}
	}
	return all, nil
}

// countingStore counts the new entries that an update of the locators reads.
type countingStore struct {
	lookup.Store
	added *atomic.Int64
}

// Changes implements locator.Reader.
func (s countingStore) Changes(spans []kv.Span, f kv.Feed, upTo kv.Timestamp) ([]kv.Changed, kv.Timestamp, *kv.Error) {
	changes, complete, err := s.Store.Changes(spans, f, upTo)
	for i := range changes {
		if !changes[i].Deleted {
			s.added.Add(1)
		}
	}
	return changes, complete, err
}

// Partition returns the partition that contains k according to the router's map, or 0 if it is
// unknown.
func (c cluster) Partition(k kv.Key) kv.PartitionID {
	p, _ := c.options.Router.Lookup(k)
	return p
}

// Keyspaces refreshes the router's map and returns all keyspaces according to the core's leader.
func (c cluster) Keyspaces() ([]kv.Keyspace, *kv.Error) {
	if err := c.options.Router.Refresh(c.ctx, ""); err != nil {
		return nil, err
	}
	a, err := c.options.Router.Admin(c.ctx, "", &kv.AdminRequest{Topology: &kv.TopologyQuery{}})
	if err != nil {
		return nil, err
	}
	return a.Topology.Keyspaces, nil
}

// Leases implements leases.Cluster.
func (c cluster) Leases() (kv.Keyspace, *kv.Error) { return c.leaseClient().Leases() }

// Revisioned implements leases.Cluster.
func (c cluster) Revisioned(space kv.Keyspace, q *kv.RevisionedRequest) (*kv.RevisedAnswer, *kv.Error) {
	return c.leaseClient().Revisioned(space, q)
}

func (c cluster) leaseClient() expiry.LeaseClient {
	return expiry.LeaseClient{Router: c.options.Router, Context: c.ctx}
}

// ScanFinal implements sweep.Cluster.
func (c cluster) ScanFinal(keys kv.Span, limit int) ([]kv.Row, *kv.Error) {
	from := router.From{ExpiryOptions: kv.ExpiryOptions{Final: true}}
	return lookup.Store{Router: c.options.Router, Context: c.ctx}.RowsFrom(keys, from, limit)
}

// EndIndex implements sweep.Cluster.
func (c cluster) EndIndex(index kv.Keyspace) *kv.Error {
	_, err := c.options.Router.Admin(c.ctx, "", &kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Converted: index.ID}})
	return err
}

// Removed records the deletion of expired keys in the metrics.
func (c cluster) Removed(entries []kv.Expiry, now kv.Timestamp) {
	delays := make([]time.Duration, len(entries))
	for i := range entries {
		if e := &entries[i]; e.Lease == 0 { // the end of a lease is not recorded
			delays[i] = max(now.Sub(e.End()), 0)
		}
	}
	c.options.Service.Deleted(delays)
}

// Unreadable logs a warning about an index entry that cannot be decoded.
func (c cluster) Unreadable(entry []byte, why *kv.Error) {
	c.options.Log.Warn("cannot decode expiry index entry, possibly written by a newer kvd; its key will not expire", "entry", fmt.Sprintf("%x", entry), "error", why.Message)
}
