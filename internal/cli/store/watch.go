package store

import (
	"context"
	"iter"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// Watcher streams the changes in a keyspace.
type Watcher interface {
	// Watch yields the changes in a range until ctx is done. It uses only Start and End of r.
	Watch(ctx context.Context, r Range, o WatchOptions) iter.Seq2[Event, error]
}

// WatchOptions configures a watch. The watch starts now, unless Resume, After or Initial is set.
type WatchOptions struct {
	Resume  string       // resume token from an earlier watch
	After   kv.Timestamp // start after this timestamp
	Initial bool         // start with the existing keys
	Prev    bool         // include the previous value of each change
	OnWait  func(error)  // called while an unresponsive partition stalls the watch; may be nil
}

// Event is one event of a watch.
type Event struct {
	Kind   client.EventKind
	Pair   Pair
	Prev   *Pair
	ID     kv.TxID
	Resume string // resume token; empty if more events of the transaction follow
}

// Watch yields the changes in a range until ctx is done.
func (c *Client) Watch(ctx context.Context, r Range, o WatchOptions) iter.Seq2[Event, error] {
	var opts []client.WatchOption
	if o.Resume != "" || o.After != 0 {
		opts = append(opts, client.ResumeFrom(client.ResumeToken(o.Resume)), client.FromTimestamp(o.After))
	}
	if o.Initial {
		opts = append(opts, client.WithInitialScan())
	}
	if o.Prev {
		opts = append(opts, client.WithPrev())
	}
	if o.OnWait != nil {
		opts = append(opts, client.OnWait(func(why error) { o.OnWait(translate(nil, why)) }))
	}
	return func(yield func(Event, error) bool) {
		for e, err := range c.client.Watch(ctx, client.Range{Start: r.Start, End: r.End}, opts...) {
			told := Event{Kind: e.Kind, Pair: Pair(e.Pair), ID: e.TxID, Resume: string(e.Resume)}
			if e.Prev != nil {
				prev := Pair(*e.Prev)
				told.Prev = &prev
			}
			if !yield(told, translate(nil, err)) {
				return
			}
		}
	}
}
