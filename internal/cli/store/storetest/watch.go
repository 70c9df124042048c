package storetest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/store"
)

// Watch implements store.Watcher. It yields the changes written so far and then ends. Its resume
// tokens are versions.
func (f *Fake) Watch(ctx context.Context, r store.Range, o store.WatchOptions) iter.Seq2[store.Event, error] {
	return func(yield func(store.Event, error) bool) {
		if _, err := f.enter(ctx, "watch", r.Start); err != nil {
			yield(store.Event{}, err)
			return
		}
		var events []store.Event
		f.data[f.keyspace].Ascend(func(v versions) bool {
			for i, p := range v.rows {
				if p.Version <= o.After || bytes.Compare(p.Key, r.Start) < 0 || len(r.End) > 0 && bytes.Compare(p.Key, r.End) >= 0 {
					continue
				}
				e := store.Event{Kind: client.Put, Pair: p, Resume: place(p)}
				if p.Value == nil {
					e.Kind = client.Delete
				}
				if o.Prev && i > 0 {
					e.Prev = &v.rows[i-1]
				}
				events = append(events, e)
			}
			return true
		})
		f.mu.Unlock()
		slices.SortFunc(events, func(a, b store.Event) int { return cmp.Compare(a.Pair.Version, b.Pair.Version) })
		begin := store.Pair{Version: o.After}
		events = slices.Insert(events, 0, store.Event{Kind: client.Resolved, Pair: begin, Resume: place(begin)})
		for _, e := range events {
			if !yield(e, nil) {
				return
			}
		}
	}
}

func place(p store.Pair) string { return fmt.Sprintf("%s%d", client.ResumePrefix, uint64(p.Version)) }
