package console

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/host/heat"
)

const (
	heatRows         = 40 // that the keyspaces of a map share; hot keys add some
	heatKeyspacesMax = 8  // on one map
)

// heatView says which requests a map shows.
type heatView struct {
	reads, writes bool
	keyspace      string // empty: the busiest ones
}

// heatMap has a column for each interval, and rows for ranges of keys.
type heatMap struct {
	Start         int64       `json:"start"`    // of the first column, in Unix milliseconds
	Interval      float64     `json:"interval"` // milliseconds
	Keyspaces     []heatBlock `json:"keyspaces"`
	MoreKeyspaces int         `json:"moreKeyspaces"` // with requests, that are left out
	Samples       int         `json:"samples"`
	Missing       []string    `json:"missing"` // nodes whose requests are not in it
}

// heatBlock has its rows in the order of users' keys, in a hash keyspace too.
type heatBlock struct {
	Name string    `json:"name"`
	Rows []heatRow `json:"rows"`
}

type heatRow struct {
	Label string                  `json:"label"` // how its first key begins
	First string                  `json:"first"` // of its sampled keys, as Last
	Last  string                  `json:"last"`
	Hot   bool                    `json:"hot"`   // it is one hot key
	Cells [heat.Intervals]float32 `json:"cells"` // requests a second
}

// heatMap draws each view once.
func (s *sampleSet) heatMap(v heatView) *heatMap {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.drawn[v]
	if m == nil {
		if m = s.draw(v); m.Samples > 0 { // names that no keyspace has take no memory
			s.drawn[v] = m
		}
	}
	return m
}

func (s *sampleSet) draw(v heatView) *heatMap {
	interval := s.resolution.Interval()
	shown, more := head(s.choose(v), heatKeyspacesMax)
	slices.SortFunc(shown, func(a, b traffic) int { return cmp.Compare(a.keyspace.Name, b.keyspace.Name) })
	m := &heatMap{Start: (time.Duration(s.newest-heat.Intervals+1) * interval).Milliseconds(), Interval: millis(interval), MoreKeyspaces: more, Missing: s.missing}
	for _, t := range shown {
		block := heatBlock{Name: t.keyspace.Name}
		var before []byte
		for _, keys := range divide(distinctKeys(t.points), heatRows/len(shown)) {
			block.Rows = append(block.Rows, s.drawRow(keys, before))
			before = keys[len(keys)-1].key
		}
		m.Keyspaces = append(m.Keyspaces, block)
		m.Samples += len(t.points)
	}
	return m
}

// drawRow sums up some keys; before is the last one of the row above.
func (s *sampleSet) drawRow(keys []sampledKey, before []byte) heatRow {
	first, last := keys[0], keys[len(keys)-1]
	row := heatRow{First: s.print(first, first.key), Last: s.print(last, last.key), Hot: first.hot && !first.points[0].truncated}
	row.Label = s.print(first, label(before, first.key, last.key))
	for _, k := range keys {
		for _, p := range k.points {
			row.Cells[p.column] += p.perSecond
		}
	}
	return row
}

// print prints the beginning of a key, and marks it if the key goes on.
func (s *sampleSet) print(k sampledKey, beginning []byte) string {
	if k.points[0].truncated || !bytes.Equal(beginning, k.key) {
		return s.keys.format(beginning) + "…"
	}
	return s.keys.format(beginning)
}
