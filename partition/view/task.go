// Package view is what is read from an engine snapshot, away from the loop that decides: reads and scans, of leaders (Task) and of
// replicas that do not lead (FollowerTask); what commits must know of the newest versions (Evaluation); whether a
// commit has happened (Lookup); locks and records, with which a new leader begins (Restore).
package view

import (
	"strconv"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/limits"
	"github.com/kvd-db/kvd/txn"
)

// Task is a look at the applied state: in the loop if all of it is at hand (ExecuteAtHand), else by the reader
// pool (Execute). Exactly one of Read, Scan, Evaluation, Lookup, Restore, ahead,
// Known and Look is set.
type Task struct {
	Request   lead.RequestID
	Partition kv.PartitionID
	Term      kv.Term
	// Serve says that the result is the answer to Request, if the lease still holds after
	// that (rule D5). Otherwise the result goes to ReadDone.
	Serve bool

	Read       *kv.Read
	Scan       *kv.Scan
	Evaluation *Evaluation
	Lookup     *Lookup
	Restore    *Restore
	Known      *Result // nothing is to be read, but the answer needs the lease
	Look       Look

	Recent *Recent      // of a feed: what its leader knows; nil: it does not know enough
	At     kv.Timestamp // Read and Scan: r; txn.Strong: whatever is newest
	// Candidates are locks that may be versions to this read, by key.
	Candidates []Candidate

	Ahead  *Ahead // nothing is to be read, but much to be encoded
	Heard  kv.Timestamp
	Until  kv.Timestamp // Read, Scan with Newest: the node's observed timestamp when it arrived
	Owner  any          // whom ReadDone concerns
	Follow *Follow      // of a replica that does not lead
	Timer  *Timer       // nil: nobody asks where the time goes
}

// Evaluation is what a commit needs to know of the applied state while it holds its latches.
type Evaluation struct {
	Newest []kv.Key     // the newest version of each is wanted
	Start  kv.Timestamp // versions above it are conflicts in Keys and Spans
	Keys   []kv.ReadMark
	Spans  []kv.Span
}

// Lookup asks whether a commit has happened: an outcome is the version that the commit's id
// wrote at its anchor key, above asOf (rule I9).
type Lookup struct {
	Anchor kv.Key
	ID     kv.TxID
	AsOf   kv.Timestamp
	Sums   []kv.Key // keys whose value at the commit timestamp is a sum to be repeated
}

// Result is what a task has found.
type Result struct {
	Response *kv.Response
	Err      *kv.Error

	Versions []FoundVersion // Evaluation: for each of Newest
	Conflict kv.Key         // Evaluation: a key that was overwritten after Start; nil = none
	Writer   kv.TxID        // who wrote Conflict, if its newest version tells: only a commit's first one does
	// Committed is the commit timestamp that a Lookup found; 0 = none. None is final only
	// for a commit above Horizon, which is that of the same state.
	Committed kv.Timestamp
	Horizon   kv.Timestamp
	Sums      []int64
	Took      time.Duration // to Execute; measured if the task is Timed
	Restored  *Restored
	Encoded   []byte      // ahead
	Locks     []mvcc.Lock // of a follower's read, by key
	Found     any         // of a Look that does not serve
}

// FoundVersion is the newest version of a key. Timestamp 0: it has none.
type FoundVersion struct {
	Timestamp kv.Timestamp
	Value     []byte
	Tombstone bool
}

func (v *FoundVersion) Present() bool { return v.Timestamp != 0 && !v.Tombstone }

// Look is what the leader of another kind of partition asks for.
type Look interface {
	Length() Length
	// Execute is a pure function of the reader. It runs off the loop.
	Execute(t *Task, r *mvcc.Reader) *Result
	// ExecuteAtHand is Execute if all of it is at hand. false: nothing is known.
	ExecuteAtHand(t *Task, n mvcc.Newest) (*Result, bool)
}

// Length is how long a task may take, and who waits for it.
type Length uint8

// The lengths.
const (
	Short Length = iota
	Long         // and others wait for it
	Scan         // it gives way to others
)

// ShortScanKeysMax is how many keys a scan may have that counts as short.
const ShortScanKeysMax = 128

// Length is how long the task may take.
func (t *Task) Length() Length {
	switch {
	case t.Look != nil:
		return t.Look.Length()
	case t.Scan != nil && t.Recent == nil && (t.Scan.Keys <= 0 || t.Scan.Keys > ShortScanKeysMax):
		return Scan
	case t.Ahead != nil || t.Evaluation != nil && len(t.Evaluation.Spans) > 0:
		return Long
	}
	return Short
}

// Execute is a pure function of the reader. It runs off the loop.
func (t *Task) Execute(r *mvcc.Reader) *Result {
	switch {
	case t.Known != nil:
		return t.Known
	case t.Look != nil:
		return t.Look.Execute(t, r)
	case t.Ahead != nil:
		return t.Ahead.execute()
	case t.Follow != nil:
		return t.executeFollower(r)
	case t.Read != nil && t.Read.Unchanged != 0:
		return t.executeUnchanged(r)
	case t.Read != nil:
		return t.executeRead(r, r)
	case t.Scan != nil:
		return t.executeScan(r)
	case t.Evaluation != nil:
		return t.Evaluation.execute(r, r)
	case t.Restore != nil:
		return t.Restore.execute(r, t.Partition)
	default:
		return t.Lookup.execute(r, t.Partition)
	}
}

// Failed is the result of a task that came to an error.
func Failed(err error) *Result { return &Result{Err: kv.AsError(err)} }

// AtHandKeysMax bounds what a task looks for in the loop.
const AtHandKeysMax = 32

// ExecuteAtHand is Execute for what asks for few keys, if their versions are at hand: it is cheap enough for the
// loop. false: nothing is known, and Execute must be called.
func (t *Task) ExecuteAtHand(n mvcc.Newest) (*Result, bool) {
	if t.Look != nil {
		return t.Look.ExecuteAtHand(t, n)
	}
	v := &cachedVersions{Newest: n}
	var res *Result
	switch e := t.Evaluation; {
	case t.Timer != nil || t.Follow != nil || t.Ahead != nil || len(t.Candidates) > 0: // these are about more than newest versions
		return nil, false
	case t.Known != nil:
		return t.Known, true
	case t.Read != nil && t.Read.Unchanged == 0 && len(t.Read.Keys) <= AtHandKeysMax:
		res = t.executeRead(v, nil)
	case e != nil && len(e.Spans) == 0 && len(e.Keys)+len(e.Newest) <= AtHandKeysMax:
		res = e.execute(v, nil)
	default:
		return nil, false
	}
	if v.missed {
		return nil, false
	}
	n.CountHits(v.told)
	return res, true
}

// versions is what a task needs of a view that looks up keys only.
type versions interface {
	Get(k kv.Key, ts kv.Timestamp) (mvcc.Version, bool, error)
	Replica(p kv.PartitionID) (mvcc.Retained, bool)
}

// atHand notes whether something was not at hand.
type cachedVersions struct {
	mvcc.Newest
	missed bool
	told   int // keys
}

var errNotCached = kv.Errorf(kv.Internal, "a version is not at hand: report this")

func (a *cachedVersions) Get(k kv.Key, ts kv.Timestamp) (mvcc.Version, bool, error) {
	v, ok := a.Newest.Get(k, ts)
	if !ok {
		a.missed = true
		return v, false, errNotCached
	}
	a.told++
	return v, true, nil
}

// executeRead reads keys. r may be nil if there are no Candidates.
func (t *Task) executeRead(view versions, r *mvcc.Reader) *Result {
	if err := t.checkRetained(view, t.At); err != nil {
		return &Result{Err: err}
	}
	resp := &kv.Response{Timestamp: t.At, Found: make([]bool, len(t.Read.Keys)), Term: t.Term, Heard: t.Heard}
	var newest kv.Timestamp // of all that a read of newest versions meets, deletions included
	kept := 0
	for i, k := range t.Read.Keys {
		v, ok, err := view.Get(k, t.At)
		if err != nil {
			return Failed(err)
		}
		if len(t.Candidates) > 0 {
			c, err := t.candidate(r, k, v, ok)
			if err != nil {
				return Failed(err)
			}
			if c != nil {
				v, ok = *c, true
			}
		}
		if t.At == txn.Strong {
			resp.Timestamp, newest = v.Timestamp, max(newest, v.Timestamp)
		}
		if ok && !v.Tombstone {
			kept += len(k) + len(v.Value)
			if err := r.Keep(kept); err != nil {
				return Failed(err)
			}
			resp.Found[i] = true
			resp.Rows = append(resp.Rows, kv.Row{Key: k, Value: v.Value, Version: v.Timestamp})
		}
	}
	if t.Read.Newest {
		return t.setValidity(resp, newest, view)
	}
	return &Result{Response: resp}
}

func (t *Task) executeScan(r *mvcc.Reader) *Result {
	if err := t.checkRetained(r, t.At); err != nil {
		return &Result{Err: err}
	}
	if t.Scan.Feed != nil {
		return t.executeFeed(r)
	}
	s := t.Scan
	args := mvcc.ScanArgs{
		Span: s.Span, Timestamp: t.At, Reverse: s.Reverse, KeysOnly: s.KeysOnly, CountOnly: s.CountOnly, Keys: s.Keys, Bytes: s.Bytes,
	}
	var newest kv.Timestamp
	args.Newest = &newest
	page := scanPage{args: args}
	if err := page.read(r, t); err != nil {
		return Failed(err)
	}
	resp := &kv.Response{Rows: page.rows, Resume: page.resume, Timestamp: t.At, Term: t.Term, Heard: t.Heard}
	if s.CountOnly {
		resp.Count = page.count
	}
	if s.Newest {
		return t.setValidity(resp, newest, r)
	}
	return &Result{Response: resp}
}

// checkRetained compares a timestamp with the GC threshold of the state that is read, or a newer one (rule D6), and the keys with its span:
// those that were split off since the read was admitted may have been collected or deleted here.
func (t *Task) checkRetained(r versions, at kv.Timestamp) *kv.Error {
	kept, ok := r.Replica(t.Partition)
	switch {
	case !ok:
		return replicaRemoved(t.Partition)
	case at < kept.GC:
		return limits.TooOld(t.Partition, at, kept.GC)
	}
	applied := limits.Limits{Partition: t.Partition, Descriptor: kept.Descriptor}
	if t.Scan != nil {
		return applied.CheckSpan(t.Scan.Span)
	}
	return applied.CheckKeys(t.Read.Keys...)
}

func replicaRemoved(p kv.PartitionID) *kv.Error {
	return kv.Errorf(kv.Unavailable, "partition %d has left this node: ask another one", p)
}

// execute validates. r may be nil if there are no Spans.
func (e *Evaluation) execute(view versions, r *mvcc.Reader) *Result {
	res := &Result{}
	for _, m := range e.Keys {
		v, ok, err := view.Get(m.Key, txn.Strong)
		if err != nil {
			return Failed(err)
		}
		if ok && v.Timestamp > e.Start {
			res.Conflict, res.Writer = m.Key, v.ID
			return res
		}
	}
	for _, s := range e.Spans {
		k, _, ok, err := r.NewestIn(s, e.Start)
		if err != nil {
			return Failed(err)
		}
		if ok {
			v, _, err := r.Get(k, txn.Strong)
			if err != nil {
				return Failed(err)
			}
			res.Conflict, res.Writer = k, v.ID
			return res
		}
	}
	if len(e.Newest) > 0 {
		res.Versions = make([]FoundVersion, len(e.Newest))
	}
	kept := 0
	for i, k := range e.Newest {
		v, ok, err := view.Get(k, txn.Strong)
		if kept += len(v.Value); err == nil {
			err = r.Keep(kept)
		}
		if err != nil {
			return Failed(err)
		}
		if ok {
			res.Versions[i] = FoundVersion{Timestamp: v.Timestamp, Value: v.Value, Tombstone: v.Tombstone}
		}
	}
	return res
}

func (l *Lookup) execute(r *mvcc.Reader, p kv.PartitionID) *Result {
	gc, horizon, ok, err := r.Retained(p)
	if err != nil {
		return Failed(err)
	}
	kept, still := r.Replica(p)
	if !ok || !still {
		return Failed(replicaRemoved(p))
	}
	if err := (limits.Limits{Partition: p, Descriptor: kept.Descriptor}).CheckKeys(append([]kv.Key{l.Anchor}, l.Sums...)...); err != nil {
		return Failed(err)
	}
	res := &Result{Horizon: horizon}
	c, ok, err := r.FindOutcome(l.Anchor, l.ID, l.AsOf)
	if err != nil {
		return Failed(err)
	}
	if !ok {
		return res
	}
	res.Committed = c
	for _, k := range l.Sums {
		v, ok, err := r.Get(k, c)
		if err != nil {
			return Failed(err)
		}
		if (!ok || v.Timestamp != c) && c <= gc {
			// Overwritten and collected, which the anchor's version was not: as if none were
			// left. asOf < c <= GC threshold <= outcome horizon, so the answer is "expired".
			return &Result{Horizon: horizon}
		}
		sum, bad := strconv.ParseInt(string(v.Value), 10, 64)
		if !ok || v.Timestamp != c || bad != nil {
			return Failed(limits.KeyError(kv.Corruption, k, "the sum that commit %v wrote at %v is not there", l.ID, c))
		}
		res.Sums = append(res.Sums, sum)
	}
	return res
}
