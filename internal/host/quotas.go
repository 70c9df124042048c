package host

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvd-db/kvd/kv"
)

const (
	// countedAfter is how long a write takes to appear in the core's usage figure: it must be
	// applied, reported and summed.
	countedAfter = 900 * time.Millisecond
	// deletionBytesMin is the minimum amount by which deletions may take a keyspace over its quota.
	// Each deletion adds a tombstone version.
	deletionBytesMin = 1 << 30
)

// quotas rejects writes to keyspaces that have reached their quota (rule U4). The core's usage
// figures are one or two seconds old, so the node adds the bytes that it has admitted since. Except
// for those counters, a quotas value is immutable.
type quotas struct {
	all        []kv.Quota
	byID       map[kv.KeyspaceID]*quota
	revisioned map[kv.PartitionID]kv.KeyspaceID
}

type quota struct {
	kv.Quota
	name     string
	admitted *atomic.Int64 // total bytes admitted by this node
	counted  int64         // part of admitted that the core's usage figure already includes
	mark     int64         // value of admitted at markedAt; later becomes counted
	markedAt time.Time
}

// next returns the quotas updated with new figures from the core, or nil if no keyspace has a
// quota. q may be nil.
func (q *quotas) next(all []kv.Quota, p *kv.Policy, now time.Time) *quotas {
	if len(all) == 0 {
		return nil
	}
	n := &quotas{
		all:        all,
		byID:       make(map[kv.KeyspaceID]*quota, len(all)),
		revisioned: map[kv.PartitionID]kv.KeyspaceID{},
	}
	for _, figure := range all {
		k := quota{name: p.KeyspaceName(figure.Keyspace), admitted: new(atomic.Int64)}
		if q != nil && q.byID[figure.Keyspace] != nil {
			k = *q.byID[figure.Keyspace]
		}
		k.Quota = figure
		if now.Sub(k.markedAt) >= countedAfter {
			// Only bytes that were admitted at least countedAfter ago are taken to be in the core's
			// figure, so counted trails by one mark. Newer bytes may count twice until then.
			k.counted = k.mark
			k.mark = k.admitted.Load()
			k.markedAt = now
		}
		n.byID[k.Keyspace] = &k
		if k.Partition != 0 {
			n.revisioned[k.Partition] = k.Keyspace
		}
	}
	return n
}

// growth is the number of bytes that a request adds to one keyspace.
type growth struct {
	quota *quota
	bytes int64
	puts  bool // the request does more than delete
}

// admit counts a request's writes against the quotas, or returns the error that rejects it.
func (q *quotas) admit(r *kv.Request) *kv.Error {
	all := make([]growth, 0, 4)
	r.EachWrite(func(key kv.Key, bytes int, grows bool) {
		if key != nil {
			all = q.add(all, key.Keyspace(), bytes, grows)
		} else {
			all = q.add(all, q.revisioned[r.Partition], bytes, grows)
		}
	})
	for _, g := range all {
		if err := g.check(); err != nil {
			return err
		}
	}
	for _, g := range all {
		g.quota.admitted.Add(g.bytes)
	}
	return nil
}

func (q *quotas) add(all []growth, keyspace kv.KeyspaceID, bytes int, put bool) []growth {
	k := q.byID[keyspace]
	if k == nil {
		return all
	}
	i := slices.IndexFunc(all, func(g growth) bool { return g.quota == k })
	if i < 0 {
		i, all = len(all), append(all, growth{quota: k})
	}
	all[i].bytes += int64(bytes)
	all[i].puts = all[i].puts || put
	return all
}

// check returns the error for a write that does not fit. The core's figure decides whether the
// keyspace is full. This node's own count may overlap with that figure, so a write that only the
// count rules out gets an error that clients retry.
func (g growth) check() *kv.Error {
	k := g.quota
	switch {
	// Deletions are how a full keyspace gets space again, so they may exceed the quota. The excess
	// is bounded, because they add versions too.
	case !g.puts && k.Bytes-k.BytesMax < max(k.BytesMax, deletionBytesMin):
		return nil
	case k.Full() || g.bytes > k.BytesMax:
		e := &kv.Error{
			Kind:       kv.DiskFull,
			What:       kv.QuotaLimit,
			LimitValue: k.BytesMax,
			Got:        k.Bytes + g.bytes,
		}
		return e.WithMessage("keyspace %q would hold %d bytes including old versions, and its quota is %s",
			k.name, e.Got, kv.FormatBytes(k.BytesMax)).
			WithRemedy("; raise the quota (kvcli keyspace set --quota), or delete keys and wait until old versions are collected")
	case k.Bytes+k.admitted.Load()-k.counted >= k.BytesMax:
		return kv.Errorf(kv.Unavailable,
			"keyspace %q may have reached its quota of %s", k.name, kv.FormatBytes(k.BytesMax)).
			WithRemedy("; try again in a second, when recent writes have been counted")
	}
	return nil
}

var (
	quotaBytes = prometheus.NewDesc("kvd_keyspace_quota_bytes", "Quota of the keyspace, if it has one.",
		[]string{"keyspace"}, nil)
	quotaUsedBytes = prometheus.NewDesc("kvd_keyspace_used_bytes",
		"Bytes that count against the quota of the keyspace.", []string{"keyspace"}, nil)
)

// quotaCollector exports quotas and their usage as metrics.
type quotaCollector struct{ quotas *atomic.Pointer[quotas] }

// Describe implements prometheus.Collector.
func (quotaCollector) Describe(out chan<- *prometheus.Desc) {
	out <- quotaBytes
	out <- quotaUsedBytes
}

// Collect implements prometheus.Collector.
func (c quotaCollector) Collect(out chan<- prometheus.Metric) {
	if q := c.quotas.Load(); q != nil {
		for _, k := range q.byID {
			out <- prometheus.MustNewConstMetric(quotaBytes, prometheus.GaugeValue, float64(k.BytesMax), k.name)
			out <- prometheus.MustNewConstMetric(quotaUsedBytes, prometheus.GaugeValue, float64(k.Bytes), k.name)
		}
	}
}
