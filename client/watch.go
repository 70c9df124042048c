package client

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Event is a change or progress notification from a watch.
type Event struct {
	Kind EventKind
	// Pair is the written key and value. Its Version is the commit timestamp. The events of one
	// transaction are consecutive and have the same Version. A Delete event has no value. A
	// Resolved event has only a Version, up to which all changes have been delivered.
	Pair Pair
	Prev *Pair // with WithPrev: the previous value, or nil if there was none
	// Expired is set in a Delete event if the key's TTL or lease had ended. A Put that replaces such a key
	// before it is deleted is an ordinary event.
	Expired bool
	// TxID is the transaction's Commit.ID if the watch covers the first key that it wrote, and zero
	// otherwise. With TLS, only administrators receive it.
	TxID TxID
	// Resume is the token for resuming after this event (see ResumeFrom). It is set in the last
	// event of each transaction and in Resolved events.
	Resume ResumeToken
	// More says that the event is not the last of its batch, which is the initial scan or all the
	// transactions that the client has received. The last event of a batch has a Resume token. A consumer
	// that saves its results only then keeps up with any number of writers. A batch of changes holds
	// at most one response from each partition, which is about 16 MiB in all unless a transaction is larger.
	More bool
}

// EventKind is the type of an Event.
type EventKind uint8

// These are the kinds of events.
const (
	Put      EventKind = 1 // a key was set
	Delete   EventKind = 2 // a key was deleted
	Resolved EventKind = 3 // no older change will follow; sent every few seconds
)

// String returns the name of the kind in lowercase.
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

// ResumeToken is a position in the changes to one range of a keyspace. It is printable text, and stays
// valid for as long as the keyspace retains old versions.
type ResumeToken []byte

// ResumePrefix is the prefix of every ResumeToken.
const ResumePrefix = "w1."

// WatchOption is an option for Watch.
type WatchOption func(*watchSettings)

type watchSettings struct {
	resume  ResumeToken
	after   Timestamp
	initial bool
	prev    bool
	onWait  func(error)
	resumes bool // ResumeFrom or FromTimestamp was given
}

// ResumeFrom starts the watch at the position that an earlier watch of the same range had reached. An
// empty token is refused, unless another option gives the start, because starting now would skip
// changes.
func ResumeFrom(t ResumeToken) WatchOption {
	t = slices.Clone(t)
	return func(s *watchSettings) {
		s.resume = t
		s.resumes = true
	}
}

// FromTimestamp starts the watch with the changes committed after t, such as the timestamp of a
// Commit or a Snapshot. 0 is refused like an empty token (see ResumeFrom).
func FromTimestamp(t Timestamp) WatchOption {
	return func(s *watchSettings) {
		s.after = t
		s.resumes = true
	}
}

// WithInitialScan starts the watch with the current contents of the range: a Put event for each
// key, read at a single timestamp, followed by a Resolved event.
func WithInitialScan() WatchOption { return func(s *watchSettings) { s.initial = true } }

// WithPrev includes the previous value in each change event.
func WithPrev() WatchOption { return func(s *watchSettings) { s.prev = true } }

// OnWait sets a function that is called with the reason while a partition stalls the watch. Either
// the partition has no leader, or it is blocked by a transaction whose outcome cannot be determined
// (see kvcli locks). The watch resumes automatically. fn is called every few seconds and must not
// block.
func OnWait(fn func(why error)) WatchOption { return func(s *watchSettings) { s.onWait = fn } }

// Watch streams the changes to a range, starting now unless an option says otherwise. It delivers
// whole transactions in commit order, across all partitions. A Resolved event signals that the
// watch has started, and precedes all changes. An error is yielded as the last element. Breaking
// out of the loop ends the watch.
//
// No event is lost when nodes fail or the consumer is slow. The cluster retains undelivered changes
// as it does for an open snapshot.
func (c *Client) Watch(ctx context.Context, r Range, opts ...WatchOption) iter.Seq2[Event, error] {
	r, opts = r.clone(), slices.Clone(opts)
	return func(yield func(Event, error) bool) {
		w := &watch{client: c, keys: r, digest: r.digest(), yield: yield}
		for _, o := range opts {
			o(&w.settings)
		}
		if err := w.run(ctx); err != nil {
			yield(Event{}, typed(err))
		}
	}
}

// WatchChan is like Watch, but delivers the events on a channel. The channel is closed when the
// watch ends, and the returned function then reports the reason. Cancel the context to end the
// watch.
func WatchChan(ctx context.Context, c *Client, r Range, opts ...WatchOption) (<-chan Event, func() error) {
	events, over := make(chan Event), make(chan struct{})
	var why error // the error that ended the watch; set before the channel over is closed
	watch := c.Watch(ctx, r, opts...)
	go func() {
		defer close(events)
		defer close(over)
		for e, err := range watch {
			if err != nil {
				why = err
				return
			}
			select {
			case events <- e:
			case <-ctx.Done(): // stop after a dropped event; a later resume token would hide the gap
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

// watch is the state of one call of Watch.
type watch struct {
	client   *Client
	keys     Range
	settings watchSettings
	yield    func(Event, error) bool
	keyspace kv.Keyspace
	digest   uint64 // of keys
	copies   arena
}

// run delivers events until an error occurs. It returns nil if the consumer stops the iteration.
func (w *watch) run(ctx context.Context) (err *kv.Error) {
	if w.keys.empty() {
		return kv.Errorf(kv.Invalid,
			"cannot watch the empty range from %s to %s: the end must be after the start",
			keytext.Brief(w.keys.Start), keytext.Brief(w.keys.End))
	}
	if id := parseResume(w.settings.resume).keyspace; id > w.client.router.Keyspaces()[w.client.keyspace].ID {
		if err := w.client.router.Refresh(ctx, w.client.keyspace); err != nil { // the token is newer than the map
			return err
		}
	}
	if w.keyspace, err = w.client.ownKeyspace(ctx); err != nil {
		return err
	}
	after, err := w.resumed()
	if err != nil {
		return err
	}
	kept := func() {}
	if after == 0 {
		// The snapshot keeps old versions from being garbage collected until the feed protects
		// them.
		s, err := w.client.Snapshot(ctx)
		if err != nil {
			return kv.AsError(err)
		}
		defer s.end()
		kept = s.end
		var bad *kv.Error
		w.keyspace, bad = s.view.keyspace(ctx, w.client.keyspace)
		if bad != nil {
			return bad
		}
		after = s.Timestamp()
		if w.settings.initial {
			if more, err := w.scan(ctx, s); !more || err != nil {
				return err
			}
		}
	}
	q := router.FeedQuery{
		Keyspace: w.keyspace,
		Start:    w.keys.Start,
		End:      w.keys.End,
		After:    after,
		Previous: w.settings.prev,
	}
	if w.settings.onWait != nil {
		q.OnWait = func(why *kv.Error) { w.settings.onWait(typed(why)) }
	}
	f := w.client.router.Feed(ctx, q)
	defer f.Close()
	kept()
	for more := w.resolved(after); more; {
		changes, err := f.Next()
		if err != nil {
			return forWatch(err)
		}
		if changes == nil {
			more = w.resolved(f.Resolved())
		} else {
			more = w.transaction(changes, f.Ready())
		}
	}
	return nil
}

// forWatch replaces the remedy of a TooOld error. A read can use a newer timestamp, but a watch
// that did so would skip changes.
func forWatch(err *kv.Error) *kv.Error {
	if err.Kind != kv.TooOld {
		return err
	}
	return err.WithMessage("the watch's position is too old, and the changes since then are no longer retained").
		WithRemedy(": discard its results, and start over with an initial scan")
}

// resumed returns the timestamp after which the options start the watch, or 0 to start now.
func (w *watch) resumed() (Timestamp, *kv.Error) {
	o := &w.settings
	if (len(o.resume) > 0 || o.after != 0) && o.initial || len(o.resume) > 0 && o.after != 0 {
		return 0, kv.Errorf(kv.Invalid,
			"a watch can start with an initial scan, after a timestamp, or from a resume token: choose one")
	}
	if o.resumes && len(o.resume) == 0 && o.after == 0 && !o.initial {
		return 0, kv.Errorf(kv.Invalid,
			"the resume token or timestamp of the watch is empty: leave it out to start now, or ask for an initial scan")
	}
	if len(o.resume) == 0 {
		return o.after, w.keyspace.CheckReadAt(o.after)
	}
	switch p := parseResume(o.resume); {
	case p.after == 0:
		return 0, kv.Errorf(kv.Invalid, "%q is not a valid resume token: use one that a watch has returned", o.resume)
	case p.cluster != w.client.router.Cluster() || p.keyspace != w.keyspace.ID:
		return 0, kv.Errorf(kv.Invalid,
			"resume token %q does not belong to the current keyspace %q of this cluster: start a new watch",
			o.resume, w.client.keyspace)
	case p.digest != 0 && p.digest != w.digest:
		return 0, kv.Errorf(kv.Invalid,
			"resume token %q belongs to another range: watch that range, or to change it, start after the timestamp %d",
			o.resume, uint64(p.after))
	default:
		return p.after, nil
	}
}

func (w *watch) token(t Timestamp) ResumeToken {
	p := position{cluster: w.client.router.Cluster(), keyspace: w.keyspace.ID, after: t}
	// Callers pass their tokens to any node, and an older one would refuse the digest.
	if w.client.router.ClusterVersion() >= kv.VersionSafeDefaults {
		p.digest = w.digest
	}
	return p.token()
}

// scan delivers the current contents of the range as Put events.
func (w *watch) scan(ctx context.Context, s *Snapshot) (more bool, _ *kv.Error) {
	for p, err := range s.In(w.client.keyspace).Scan(ctx, w.keys) {
		if err != nil {
			return false, kv.AsError(err)
		}
		if !w.yield(Event{Kind: Put, Pair: p, More: true}, nil) {
			return false, nil
		}
	}
	return true, nil
}

func (w *watch) resolved(t Timestamp) (more bool) {
	return w.yield(Event{Kind: Resolved, Pair: Pair{Version: t}, Resume: w.token(t)}, nil)
}

// transaction delivers the writes of one transaction in key order. followed says that another is ready.
func (w *watch) transaction(changes []kv.Changed, followed bool) (more bool) {
	var id TxID
	for i := range changes {
		if !changes[i].ID.IsZero() {
			id = changes[i].ID
		}
	}
	if w.keyspace.Scheme == kv.SchemeHash {
		slices.SortFunc(changes, func(a, b kv.Changed) int {
			return bytes.Compare(w.keyspace.UserKey(a.Key), w.keyspace.UserKey(b.Key))
		})
	}
	for i := range changes {
		e := Event{Kind: Put, Pair: w.pair(&changes[i].Row), Expired: changes[i].Expired, TxID: id, More: true}
		if changes[i].Deleted {
			e.Kind = Delete
			e.Pair.Value = nil
		}
		if p := changes[i].Previous; p != nil {
			prev := w.pair(p)
			e.Prev = &prev
		}
		if i == len(changes)-1 {
			e.Resume = w.token(e.Pair.Version)
			e.More = followed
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
