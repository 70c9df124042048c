package client

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/kv"
)

// Event is something that a watch tells.
type Event struct {
	Kind EventKind
	// Pair is what was written. Its Version is the commit's timestamp, the same in all events of one transaction, which come together.
	// That of a Delete has no value, and that of Resolved only a Version: everything up to it was told.
	Pair Pair
	Prev *Pair // with WithPrev: what was there before; nil: nothing was
	TxID TxID  // Commit.ID, if the first key that the transaction has written is watched, else zero; under TLS only admins get it
	// Resume goes on after this event (ResumeFrom). It is there in the last event of each transaction, and in Resolved.
	Resume ResumeToken
}

// EventKind is what an Event is about.
type EventKind uint8

// The kinds of events.
const (
	Put      EventKind = 1 // a key has a new value
	Delete   EventKind = 2 // a key has none any more
	Resolved EventKind = 3 // nothing older will follow. About once a second
)

// String is the kind as a word.
func (k EventKind) String() string {
	switch k {
	case Put:
		return "put"
	case Delete:
		return "delete"
	case Resolved:
		return "resolved"
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// ResumeToken is a place in the changes of a keyspace. It is text, and holds for as long as the keyspace keeps old versions.
type ResumeToken []byte

// ResumePrefix is how each ResumeToken begins.
const ResumePrefix = "w1."

const resumeFormat = ResumePrefix + "%x.%d.%d" // cluster, keyspace, timestamp

// WatchOption changes one watch.
type WatchOption func(*watchSettings)

type watchSettings struct {
	resume  ResumeToken
	after   Timestamp
	initial bool
	prev    bool
	onWait  func(error)
}

// ResumeFrom goes on where another watch of the keyspace was.
func ResumeFrom(t ResumeToken) WatchOption { return func(s *watchSettings) { s.resume = t } }

// FromTimestamp begins with what was committed after a timestamp: that of a Commit, or of a Snapshot.
func FromTimestamp(t Timestamp) WatchOption { return func(s *watchSettings) { s.after = t } }

// WithInitialScan begins with what is there: a Put for each key, at one timestamp, then Resolved.
func WithInitialScan() WatchOption { return func(s *watchSettings) { s.initial = true } }

// WithPrev tells what was there before each change.
func WithPrev() WatchOption { return func(s *watchSettings) { s.prev = true } }

// OnWait has fn hear why nothing comes while a partition does not answer: it has no leader, or a transaction whose outcome nobody can
// tell holds it back (kvcli locks). The watch goes on by itself. fn is called every few seconds, and must not block.
func OnWait(fn func(why error)) WatchOption { return func(s *watchSettings) { s.onWait = fn } }

// Watch tells what changes in a range, from now on: whole transactions in the order of their commits, over all partitions. An error is
// the last element; breaking off ends the watch. Nothing is lost while nodes fail or nobody reads: what was not told yet is kept in the
// cluster, as for an open snapshot. The first event is Resolved, when the watch has begun.
func (c *Client) Watch(ctx context.Context, r Range, opts ...WatchOption) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		w := &watch{client: c, keys: r, yield: yield}
		for _, o := range opts {
			o(&w.settings)
		}
		if err := w.run(ctx); err != nil {
			yield(Event{}, typed(err))
		}
	}
}

// WatchChan is Watch over a channel, which is closed at the end; then the function says why it ended. Cancel the context to end it.
func WatchChan(ctx context.Context, c *Client, r Range, opts ...WatchOption) (<-chan Event, func() error) {
	events, over := make(chan Event), make(chan struct{})
	var why error // set before over is closed
	go func() {
		defer close(events)
		defer close(over)
		for e, err := range c.Watch(ctx, r, opts...) {
			if err != nil {
				why = err
				return
			}
			select {
			case events <- e:
			case <-ctx.Done(): // nothing may follow an event that was left out: its place would hide the gap
				why = typed(ended(ctx))
				return
			}
		}
	}()
	return events, func() error {
		<-over
		return why
	}
}

// watch is one Watch.
type watch struct {
	client   *Client
	keys     Range
	settings watchSettings
	yield    func(Event, error) bool
	keyspace kv.Keyspace
	copies   arena
}

// run returns nil if whoever reads the events has enough.
func (w *watch) run(ctx context.Context) (err *kv.Error) {
	if w.keyspace, err = w.client.router.OrdinaryKeyspace(ctx, w.client.keyspace); err != nil {
		return err
	}
	after, err := w.resumed()
	if err != nil {
		return err
	}
	kept := func() {}
	if after == 0 {
		s, err := w.client.Snapshot(ctx) // it keeps all that follows until the feed does
		if err != nil {
			return kv.AsError(err)
		}
		defer s.end()
		kept = s.end
		if after = s.Timestamp(); w.settings.initial {
			if more, err := w.scan(ctx, s); !more || err != nil {
				return err
			}
		}
	}
	q := router.FeedQuery{Keyspace: w.keyspace, Start: w.keys.Start, End: w.keys.End, After: after, Previous: w.settings.prev}
	if w.settings.onWait != nil {
		q.OnWait = func(why *kv.Error) { w.settings.onWait(typed(why)) }
	}
	f := w.client.router.Feed(ctx, q)
	defer f.Close()
	kept()
	for more := w.resolved(after); more; {
		changes, err := f.Next()
		if err != nil {
			return err
		}
		if changes == nil {
			more = w.resolved(f.Mark())
		} else {
			more = w.transaction(changes)
		}
	}
	return nil
}

// resumed is the timestamp after which the watch was told to begin; 0: it begins now.
func (w *watch) resumed() (Timestamp, *kv.Error) {
	o := &w.settings
	if (len(o.resume) > 0 || o.after != 0) && o.initial || len(o.resume) > 0 && o.after != 0 {
		return 0, kv.Errorf(kv.Invalid, "a watch begins either with what is there, or after a timestamp, or where another one was: choose one")
	}
	if len(o.resume) == 0 {
		return o.after, nil
	}
	var cluster uint64
	var keyspace kv.KeyspaceID
	var after Timestamp
	if n, err := fmt.Sscanf(string(o.resume), resumeFormat, &cluster, &keyspace, &after); err != nil || n != 3 || after == 0 {
		return 0, kv.Errorf(kv.Invalid, "%q is no place to resume a watch from: take the Resume of an event", o.resume)
	}
	if cluster != w.client.router.Cluster() || keyspace != w.keyspace.ID {
		return 0, kv.Errorf(kv.Invalid, "%q is a place in another keyspace than %q is now, or in another cluster: begin a new watch", o.resume, w.client.keyspace)
	}
	return after, nil
}

func (w *watch) token(t Timestamp) ResumeToken {
	return fmt.Appendf(nil, resumeFormat, w.client.router.Cluster(), w.keyspace.ID, uint64(t))
}

// scan tells what is there.
func (w *watch) scan(ctx context.Context, s *Snapshot) (more bool, _ *kv.Error) {
	for p, err := range s.In(w.client.keyspace).Scan(ctx, w.keys) {
		if err != nil {
			return false, kv.AsError(err)
		}
		if !w.yield(Event{Kind: Put, Pair: p}, nil) {
			return false, nil
		}
	}
	return true, nil
}

func (w *watch) resolved(t Timestamp) (more bool) {
	return w.yield(Event{Kind: Resolved, Pair: Pair{Version: t}, Resume: w.token(t)}, nil)
}

// transaction tells what one transaction has written, in the order of the keys.
func (w *watch) transaction(changes []kv.Changed) (more bool) {
	var id TxID
	for i := range changes {
		if !changes[i].ID.IsZero() {
			id = changes[i].ID
		}
	}
	if w.keyspace.Scheme == kv.SchemeHash {
		slices.SortFunc(changes, func(a, b kv.Changed) int { return bytes.Compare(w.keyspace.UserKey(a.Key), w.keyspace.UserKey(b.Key)) })
	}
	for i := range changes {
		e := Event{Kind: Put, Pair: w.pair(&changes[i].Row), TxID: id}
		if changes[i].Deleted {
			e.Kind, e.Pair.Value = Delete, nil
		}
		if p := changes[i].Previous; p != nil {
			prev := w.pair(p)
			e.Prev = &prev
		}
		if i == len(changes)-1 {
			e.Resume = w.token(e.Pair.Version)
		}
		if !w.yield(e, nil) {
			return false
		}
	}
	return true
}

func (w *watch) pair(r *kv.Row) Pair {
	return w.copies.pair(w.keyspace.UserKey(r.Key), r.Value, r.Version)
}
