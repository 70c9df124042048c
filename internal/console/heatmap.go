package console

import (
	"bytes"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/host/heat"
	"github.com/kvd-db/kvd/internal/literal"
)

const (
	heatRows         = 40 // rows of a heat map, over all keyspaces; hot keys add more
	heatKeyspacesMax = 8  // maximum keyspaces on one map
)

// heatView selects the requests that a heat map shows.
type heatView struct {
	reads, writes bool
	keyspace      string // empty selects the busiest keyspaces
}

// heatMap has one column per time interval and one row per key range.
type heatMap struct {
	Start         int64       `json:"start"`    // start of the first column, in Unix milliseconds
	Interval      float64     `json:"interval"` // duration of one column, in milliseconds
	Keyspaces     []heatBlock `json:"keyspaces"`
	MoreKeyspaces int         `json:"moreKeyspaces"` // number of omitted keyspaces with requests
	Samples       int         `json:"samples"`
	Missing       []string    `json:"missing"` // nodes whose samples are missing
}

// heatBlock holds the rows of one keyspace in user key order, even for a hash keyspace.
type heatBlock struct {
	Name string    `json:"name"`
	Rows []heatRow `json:"rows"`
}

type heatRow struct {
	Label string                  `json:"label"` // a prefix of the first key
	First string                  `json:"first"` // the row's lowest sampled key; Last is its highest
	Last  string                  `json:"last"`
	Hot   bool                    `json:"hot"`   // the row is a single hot key
	Cells [heat.Intervals]float32 `json:"cells"` // requests per second
}

// heatMap returns the map for a view, computing it only once.
func (s *sampleSet) heatMap(v heatView) *heatMap {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.drawn[v]
	if m == nil {
		m = s.draw(v)
		if m.Samples > 0 { // do not cache views of unknown keyspace names
			s.drawn[v] = m
		}
	}
	return m
}

func (s *sampleSet) draw(v heatView) *heatMap {
	interval := s.resolution.Interval()
	shown, more := head(s.choose(v), heatKeyspacesMax)
	slices.SortFunc(shown, func(a, b traffic) int { return usersFirst(a.keyspace, b.keyspace) })
	m := &heatMap{
		Start:    (time.Duration(s.newest-heat.Intervals+1) * interval).Milliseconds(),
		Interval: millis(interval), MoreKeyspaces: more, Missing: s.missing,
	}
	for _, t := range shown {
		block := heatBlock{Name: t.keyspace.Name}
		var before []byte
		for _, keys := range divide(distinctKeys(t.points), heatRows/len(shown)) {
			block.Rows = append(block.Rows, drawRow(keys, before))
			before = keys[len(keys)-1].key
		}
		m.Keyspaces = append(m.Keyspaces, block)
		m.Samples += len(t.points)
	}
	return m
}

// drawRow aggregates keys into one row. before is the last key of the previous row.
func drawRow(keys []sampledKey, before []byte) heatRow {
	first, last := keys[0], keys[len(keys)-1]
	row := heatRow{First: printSample(first, first.key), Last: printSample(last, last.key), Hot: first.hot &&
		!first.points[0].truncated}
	row.Label = printSample(first, label(before, first.key, last.key))
	for _, k := range keys {
		for _, p := range k.points {
			row.Cells[p.column] += p.perSecond
		}
	}
	return row
}

// printSample formats a prefix of a key, with an ellipsis if the key is longer. A tuple is printed
// whole, because a part of one would appear as bytes.
func printSample(k sampledKey, beginning []byte) string {
	if literal.FormatKey(k.key) != literal.Format(k.key) {
		beginning = k.key
	}
	if k.points[0].truncated || !bytes.Equal(beginning, k.key) {
		return literal.FormatKey(beginning) + "…"
	}
	return literal.FormatKey(beginning)
}
