package api

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// watchMessageCost is the memory cost of the events after which a message is sent, even in the
// middle of a transaction.
const watchMessageCost = 512 << 10

// watchLookupTimeout limits the wait for the current ID of a keyspace. It is less than the 10 seconds
// after which clients leave a silent node.
const watchLookupTimeout = 5 * time.Second

// Watch implements apipb.KeysServer.
func (h handlers) Watch(m *apipb.WatchRequest, out apipb.Keys_WatchServer) error {
	ctx := out.Context()
	r, err := rangeOf(m)
	if err != nil {
		return err
	}
	if len(r.End) > 0 && bytes.Equal(r.Start, r.End) {
		return invalid("the range to watch contains no keys")
	}
	// Such a watch sends its first message before any partition can report that its keyspace is gone.
	if m.GetAfter() != 0 {
		lookup, cancel := context.WithTimeout(ctx, watchLookupTimeout)
		_ = h.router.Refresh(lookup, h.in(m.GetKeyspace()).Keyspace()) // the watch reports a lasting failure
		cancel()
	}
	w := &watcher{out: out, lasting: callOf(ctx).lasting, batch: m.Batch, next: &apipb.WatchResponse{}}
	err = h.watch(ctx, m, r, w)
	// The node may remember an earlier keyspace of that name, which no longer exists or is not the
	// one of the resume token.
	if kind := kv.KindOf(err); !w.started && (kind == kv.NotFound || kind == kv.Invalid) &&
		h.router.Refresh(ctx, h.in(m.GetKeyspace()).Keyspace()) == nil {
		err = h.watch(ctx, m, r, w)
	}
	return err
}

func (h handlers) watch(ctx context.Context, m *apipb.WatchRequest, r client.Range, w *watcher) error {
	if err := h.checkID(ctx, m); err != nil {
		return err
	}
	ks, err := h.keyspace(ctx, m.GetKeyspace())
	if err != nil {
		return err
	}
	// The gate would deny the watch too, but only after its first message.
	whole := router.ScanQuery{Keyspace: ks, Start: r.Start, End: r.End}
	if err := callOf(ctx).caller.Rights().Span(kv.VerbRead, whole.Spans()[0]); err != nil && err.Kind == kv.Denied {
		return h.guard.Refused(callOf(ctx).client.Denied(err))
	}
	options := []client.WatchOption{
		client.OnWait(func(why error) { // another node may reach the partition
			w.lasting.cancel(kv.Errorf(kv.Unavailable, "a partition holds back the watch: resume it at another node (%s)", kv.AsError(why).Quote()))
		}),
	}
	switch from := m.From.(type) {
	case *apipb.WatchRequest_ResumeToken:
		options = append(options, client.ResumeFrom(client.ResumeToken(from.ResumeToken)))
	case *apipb.WatchRequest_After:
		options = append(options, client.FromTimestamp(client.Timestamp(from.After)))
	case *apipb.WatchRequest_Initial:
		if from.Initial {
			options = append(options, client.WithInitialScan())
		}
	}
	if m.Prev {
		options = append(options, client.WithPrev())
	}
	for e, err := range h.in(m.GetKeyspace()).Watch(ctx, r, options...) {
		// The keyspace may have been created again since the first check (see checkID).
		if err == nil && !w.started {
			err = h.checkID(ctx, m)
		}
		if err == nil {
			err = w.add(e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// watcher combines the events of a watch into messages.
type watcher struct {
	out     apipb.Keys_WatchServer
	lasting *lasting
	batch   bool // a message may have several transactions
	next    *apipb.WatchResponse
	cost    int64 // of the events in next
	// whole is the number of events in next that its resume token covers, and wholeCost is their cost.
	whole     int
	wholeCost int64
	started   bool
}

func (w *watcher) add(e client.Event) error {
	w.started = true
	if e.Kind == client.Resolved {
		if len(w.next.Events) > 0 { // the end of the initial contents
			if err := w.flush(); err != nil {
				return err
			}
		}
		w.lasting.caughtUp(0)
	} else {
		deleted := e.Kind == client.Delete
		m := &apipb.Event{
			Key: e.Pair.Key, Value: valueIf(!deleted, e.Pair.Value), Version: uint64(e.Pair.Version), Deleted: deleted,
		}
		if e.Expired {
			m.Expired = new(true)
		}
		w.cost += memory.RowCost(len(m.Key) + len(m.Value))
		if e.Prev != nil {
			m.Prev = pairMessage(*e.Prev, false)
			w.cost += memory.RowCost(len(e.Prev.Value))
		}
		w.next.Events = append(w.next.Events, m)
	}
	// A transaction that does not fit begins a new message, so that only a large one is ever divided.
	if w.cost >= watchMessageCost && w.whole > 0 {
		if err := w.send(w.whole, w.wholeCost); err != nil {
			return err
		}
	}
	if e.Resume != nil {
		w.next.ResumeToken = new(string(e.Resume))
		w.next.Timestamp = new(uint64(e.Pair.Version))
		w.whole = len(w.next.Events)
		w.wholeCost = w.cost
	}
	if w.cost < watchMessageCost && (e.Resume == nil || w.batch && e.More) {
		return nil
	}
	return w.flush()
}

func (w *watcher) flush() error { return w.send(len(w.next.Events), w.cost) }

// send sends the first n events, which have the given cost, and keeps the others for the next message.
func (w *watcher) send(n int, cost int64) error {
	m := w.next
	w.next = &apipb.WatchResponse{Events: slices.Clone(m.Events[n:])}
	m.Events = m.Events[:n]
	err := w.out.Send(m)
	w.lasting.sent(cost)
	w.cost -= cost
	w.whole = 0
	return err
}
