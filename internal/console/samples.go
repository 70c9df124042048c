package console

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/host/heat"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/consolepb"
)

// clusterKeysMax limits the sampled keys that all nodes together send per interval, separately for
// reads and writes.
const clusterKeysMax = 2 * heat.KeysMax

// samplesFresh is how long the samples of each resolution are reused for all viewers.
var samplesFresh = [heat.Resolutions]time.Duration{heat.Fine: 4 * time.Second, heat.Coarse: 15 * time.Second}

// sampleSet holds the samples collected from all nodes at one time, and the heat maps computed from
// them.
type sampleSet struct {
	resolution heat.Resolution
	newest     int64 // interval number of the last column
	keys       keyPrinter
	points     map[kv.KeyspaceID][]point
	missing    []string // nodes that sent no samples

	mu    sync.Mutex
	drawn map[heatView]*heatMap
}

// point is one sampled request.
type point struct {
	key       []byte  // the user key
	perSecond float32 // request rate that this sample represents
	column    uint8
	write     bool
	truncated bool // the key may have been truncated
}

func (c *Console) sampleSet(r heat.Resolution) *sampleSet {
	return c.samples[r].get(samplesFresh[r], func(*sampleSet) *sampleSet {
		ctx, cancel := c.surveyContext()
		defer cancel()
		now, nodes := time.Now().UnixNano(), c.nodes()
		q := &consolepb.SamplesRequest{Resolution: uint32(r), KeysMax: uint32(max(clusterKeysMax/len(nodes), 1))}
		answers := each(nodes, func(n kv.NodeInfo) *consolepb.SamplesResponse {
			m, _ := c.querySamples(ctx, n, q) // the overview reports unresponsive nodes
			return m
		})
		s := newSampleSet(r, now, c.snapshot().keys)
		for i, m := range answers {
			if m == nil {
				s.missing = append(s.missing, nodeName(nodes[i]))
			}
			s.add(m, now)
		}
		return s
	})
}

func (c *Console) querySamples(
	ctx context.Context, n kv.NodeInfo, q *consolepb.SamplesRequest,
) (*consolepb.SamplesResponse, error) {
	if same(n, c.node.Info()) {
		return c.service.Samples(ctx, q)
	}
	conn, err := c.peers.conn(n.Address)
	if err != nil {
		return nil, err
	}
	return consolepb.NewConsoleClient(conn).Samples(ctx, q)
}

func newSampleSet(r heat.Resolution, unixNanos int64, keys keyPrinter) *sampleSet {
	return &sampleSet{
		resolution: r, newest: r.Number(unixNanos), keys: keys,
		points: map[kv.KeyspaceID][]point{}, drawn: map[heatView]*heatMap{},
	}
}

// add adds the samples of a node that was queried at askedUnixNanos, correcting for any offset of
// that node's clock.
func (s *sampleSet) add(m *consolepb.SamplesResponse, askedUnixNanos int64) {
	interval := s.resolution.Interval()
	// The offset is rounded to whole intervals, so that the request's delay does not count as one.
	ahead := int64(time.Duration(m.GetNowUnixNanos()-askedUnixNanos).Round(interval) / interval)
	for _, sample := range m.GetSamples() {
		column := sample.GetNumber() - ahead - s.newest + heat.Intervals - 1
		if column < 0 || column >= heat.Intervals {
			continue
		}
		p := point{
			perSecond: float32(sample.GetPerSecond() / float64(len(sample.GetKeys()))),
			column:    uint8(column), write: sample.GetWrite(),
		}
		for _, key := range sample.GetKeys() {
			if k := s.keys.keyspace(kv.Key(key).Keyspace()); k.ID != 0 {
				p.key = k.UserKey(key)
				p.truncated = len(key) >= heat.KeyBytesMax
				s.points[k.ID] = append(s.points[k.ID], p)
			}
		}
	}
}

// traffic holds the points of one keyspace that a view shows.
type traffic struct {
	keyspace kv.Keyspace
	points   []point
	sum      float64 // sum of the points' rates
}

// choose returns the traffic that v selects, busiest keyspace first.
func (s *sampleSet) choose(v heatView) []traffic {
	var all []traffic
	for _, id := range slices.Sorted(maps.Keys(s.points)) {
		t := traffic{keyspace: s.keys.keyspace(id)}
		if v.keyspace != "" && v.keyspace != t.keyspace.Name {
			continue
		}
		for _, p := range s.points[id] {
			if p.write && v.writes || !p.write && v.reads {
				t.points = append(t.points, p)
				t.sum += float64(p.perSecond)
			}
		}
		if t.sum > 0 {
			all = append(all, t)
		}
	}
	slices.SortStableFunc(all, func(a, b traffic) int { return cmp.Compare(b.sum, a.sum) })
	return all
}
