package console

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/kvd-db/kvd/internal/host/activity"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/consolepb"
)

// addWatchers adds the ranges with the most watchers on this node to m.
func (s *service) addWatchers(m *consolepb.ActivityResponse) {
	if s.options.EtcdWatchers != nil {
		m.EtcdWatchers = s.options.EtcdWatchers()
	}
	if s.options.Watches == nil {
		return
	}
	all, untracked := s.options.Watches.Ranges()
	slices.SortFunc(all, func(a, b activity.Watched) int {
		return cmp.Or(cmp.Compare(b.Watchers, a.Watchers), bytes.Compare(a.Span.Start, b.Span.Start))
	})
	m.MoreWatchers = int64(untracked)
	for i, w := range all {
		if i < listedMax {
			m.Watched = append(m.Watched,
				&consolepb.Watched{Start: w.Span.Start, End: w.Span.End, Watchers: int64(w.Watchers)})
		} else {
			m.MoreWatchers += int64(w.Watchers)
		}
	}
}

type watcherList struct {
	Rows []watcherRow `json:"rows"`
	More int64        `json:"more"` // watch requests for ranges that are not listed
}

// watchedKeys is a range of user keys. Start and End are empty at the bounds of the keyspace.
type watchedKeys struct {
	Keyspace string `json:"keyspace"`
	Start    string `json:"start"`
	End      string `json:"end"`
	Shape    string `json:"shape"` // "key", "prefix", "range", or "etcd" for all watchers on etcd ports
}

type watcherRow struct {
	watchedKeys
	Watchers int64       `json:"watchers"`
	Nodes    []kv.NodeID `json:"nodes"`
}

// watcherList merges the watchers of all nodes, busiest range first.
func (s *survey) watcherList(keys keyPrinter) (list watcherList) {
	rows, hasPort := map[watchedKeys]watcherRow{}, map[string]bool{}
	add := func(w watchedKeys, n kv.NodeID, combine func(int64) int64) {
		row := rows[w]
		rows[w] = watcherRow{w, combine(row.Watchers), slices.Compact(append(row.Nodes, n))}
	}
	for _, m := range s.members {
		list.More += m.activity.GetMoreWatchers()
		for name, n := range m.activity.GetEtcdWatchers() {
			hasPort[name] = true
			if n > 0 {
				add(watchedKeys{Keyspace: name, Shape: "etcd"}, m.ID, func(sum int64) int64 { return sum + n })
			}
		}
		for _, w := range m.activity.GetWatched() {
			// In a hash keyspace, the same watchers wait at every partition.
			add(keys.watched(w.GetStart(), w.GetEnd()), m.ID, func(most int64) int64 {
				return max(most, w.GetWatchers())
			})
		}
	}
	maps.DeleteFunc(rows, func(w watchedKeys, _ watcherRow) bool {
		return hasPort[w.Keyspace] && w.Shape != "etcd" // the ports' own requests on behalf of their watchers
	})
	for _, row := range slices.SortedFunc(maps.Values(rows), func(a, b watcherRow) int {
		return cmp.Or(cmp.Compare(b.Watchers, a.Watchers), cmp.Compare(a.Keyspace, b.Keyspace),
			cmp.Compare(a.Start, b.Start), cmp.Compare(a.End, b.End))
	}) {
		if len(list.Rows) == listedMax {
			list.More += row.Watchers
		} else {
			list.Rows = append(list.Rows, row)
		}
	}
	return list
}

func (p keyPrinter) watched(start, end kv.Key) watchedKeys {
	k := p.keyspace(start.Keyspace())
	w := watchedKeys{Keyspace: k.Name, Start: p.key(start), Shape: "range"}
	switch {
	case w.Start != "" && bytes.Equal(end, start.Next()):
		w.Shape = "key"
	case w.Start != "" && bytes.Equal(end, kv.PrefixEnd(start)):
		w.Shape = "prefix"
	case end.Keyspace() == k.ID:
		w.End = p.key(end)
	}
	return w
}
