// Package view reads a partition's applied state from engine snapshots, normally outside the event
// loop. It provides:
//
//   - reads and scans at leaders (Task) and at followers (FollowerTask);
//   - the newest versions that a commit needs for validation (Evaluation);
//   - the outcome of a commit (Lookup);
//   - the locks and records that a new leader starts from (Restore).
package view

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/limits"
	"github.com/kvd-db/kvd/txn"
)

// Task is one read of the applied state. It runs in the event loop if the version cache has all the
// data (ExecuteCached), and on the reader pool otherwise (Execute). Exactly one of Read, Scan,
// Evaluation, Lookup, Restore, Ahead, Known and Look is set.
type Task struct {
	Request   lead.RequestID
	Partition kv.PartitionID
	Term      kv.Term
	// Serve is true if the result is the response to Request. The node sends it if the
	// leadership is confirmed (rule D5). If Serve is false, the result is passed to the leader's
	// ReadDone.
	Serve bool

	Read       *kv.Read
	Scan       *kv.Scan
	Evaluation *Evaluation
	Lookup     *Lookup
	Restore    *Restore
	Known      *Result // precomputed result that only needs the leadership confirmed
	Look       Look

	// Samples, if set, cover the span of a Scan with Estimate. Some may be superseded.
	Samples []mvcc.Sample

	Recent *Recent      // writes tracked by the leader for a feed; nil if incomplete
	At     kv.Timestamp // timestamp of a Read or Scan; txn.Strong reads the newest versions
	// Past, if set, is the newest timestamp on which the result depends. The leader then need not be
	// current, if it had no successor when that timestamp was allocated (rule L124).
	Past kv.Timestamp
	// Candidates lists the committed locks that this read may have to treat as versions, in key
	// order (see SetCandidates).
	Candidates []Candidate
	// Pending holds the versions that a Read returns instead of those in the engine, by key (rule F17).
	Pending map[string]mvcc.Version

	Clock *Clock // by which TTLs end; may be nil
	// Unswept, if set, is a lower bound on the ends of the overdue keys that a Scan or an Evaluation must look for.
	Unswept *kv.Timestamp

	Ahead    *Ahead // large writes to encode for the log; the task reads nothing
	Observed kv.Timestamp
	Until    kv.Timestamp // for a Newest read: the node's observed timestamp when it arrived
	Owner    any          // recipient of the result in ReadDone
	Follow   *Follow      // set for a follower read
	Timer    *Timer       // nil unless the request is timed
}

// Evaluation requests the data that a commit needs from the applied state while it holds its
// latches.
type Evaluation struct {
	Newest []kv.Key     // keys whose newest versions are needed
	Start  kv.Timestamp // a version above Start in Keys or Spans is a conflict
	Keys   []kv.ReadMark
	Spans  []kv.Span
}

// Result is the result of a task.
type Result struct {
	Response *kv.Response
	Err      *kv.Error

	// Due lists the keys of a Read that the leader must delete before it runs the read again. Err is set too.
	Due []kv.Key

	Versions []FoundVersion // Evaluation: one per key in Newest
	Conflict kv.Key         // Evaluation: a key written after Start, or nil
	Overdue  []kv.Key       // Evaluation: keys that were read although they were overdue at Start
	// Writer is the transaction that wrote Conflict, if known. Only the first version that a commit
	// writes carries its ID.
	Writer kv.TxID
	// Committed is the commit timestamp that a Lookup found, or 0. A 0 is conclusive only for a
	// commit above Horizon, the outcome horizon of the same snapshot.
	Committed kv.Timestamp
	Horizon   kv.Timestamp
	Sums      []int64
	Took      time.Duration // duration of Execute, if the task is Timed
	Restored  *Restored
	Encoded   []byte      // result of an Ahead task: the encoded writes
	Locks     []mvcc.Lock // locks that a follower read encountered, in key order
	Found     any         // result of a Look with Serve unset
	// Reached is about when the last change of a page was written, if the page leaves a watcher of
	// a revisioned keyspace behind. It is an estimate for metrics, and must not be observed as a
	// timestamp.
	Reached kv.Timestamp

	moreLocks bool // Locks is incomplete
}

// FoundVersion is the newest version of a key. Timestamp is 0 if the key has no version.
type FoundVersion struct {
	Timestamp kv.Timestamp
	Value     []byte
	Life      kv.Lifetime // with an explicit Start
	Tombstone bool
}

func foundVersion(v *mvcc.Version) FoundVersion {
	return FoundVersion{Timestamp: v.Timestamp, Value: v.Value, Life: v.Lifetime(), Tombstone: v.Tombstone}
}

func (v *FoundVersion) Present() bool { return v.Timestamp != 0 && !v.Tombstone }

// Look is a custom read, for example one defined by the leader of another kind of partition.
type Look interface {
	Length() Length
	// Execute performs the read outside the event loop. It must be a pure function of the reader.
	Execute(t *Task, r *mvcc.Reader) *Result
	// ExecuteCached is like Execute but uses only the version cache. It returns false on a cache
	// miss.
	ExecuteCached(t *Task, n mvcc.Newest) (*Result, bool)
}

// Length classifies a task by its expected duration and priority.
type Length uint8

// The task classes, by which the node schedules reads.
const (
	Short   Length = iota
	Long           // long-running, and other requests wait for it
	Scan           // long-running, and yields to other tasks
	Listing        // like Scan, for the listings of revisioned keyspaces
)

// ShortScanKeysMax is the largest key limit with which a scan counts as Short.
const ShortScanKeysMax = 128

// Length returns the task's class.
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

// Execute runs the task outside the event loop. It is a pure function of the reader.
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
	case t.Read.Validates():
		return t.executeValidation(r)
	case t.Read != nil && t.Read.Unchanged != 0:
		return t.executeUnchanged(r)
	case t.Read != nil:
		return t.executeRead(r, r)
	case t.Scan != nil:
		return t.executeScan(r)
	case t.Evaluation != nil:
		return t.executeEvaluation(r, r)
	case t.Restore != nil:
		return t.Restore.execute(r, t.Partition)
	default:
		return t.Lookup.execute(r, t.Partition)
	}
}

// Failed returns the Result of a task that failed with err.
func Failed(err error) *Result { return &Result{Err: kv.AsError(err)} }

// CachedKeysMax limits the number of keys that a task may look up in the event loop.
const CachedKeysMax = 32

// ExecuteCached runs a task with few keys against the version cache, which is cheap enough for the
// event loop. It returns false if the task is unsuitable or misses the cache; the caller must then
// use Execute.
func (t *Task) ExecuteCached(n mvcc.Newest) (*Result, bool) {
	if t.Look != nil {
		return t.Look.ExecuteCached(t, n)
	}
	v := &cachedVersions{Newest: n}
	var res *Result
	switch e := t.Evaluation; {
	case t.Timer != nil && !t.Timer.Unasked || t.Follow != nil || t.Ahead != nil || len(t.Candidates) > 0:
		// These tasks are traced, or need more than the cached newest versions.
		return nil, false
	case t.Known != nil:
		return t.Known, true
	case t.Read != nil && t.Read.Unchanged == 0 && len(t.Read.Keys) <= CachedKeysMax:
		res = t.executeRead(v, nil)
	case t.Read.Validates() && len(t.Read.Keys) <= CachedKeysMax:
		res = t.executeValidation(v)
	case e != nil && len(e.Spans) == 0 && len(e.Keys)+len(e.Newest) <= CachedKeysMax:
		res = t.executeEvaluation(v, nil)
	default:
		return nil, false
	}
	if v.missed {
		return nil, false
	}
	n.CountHits(v.hits)
	return res, true
}

// versions is the interface that a task needs for point lookups.
type versions interface {
	Get(k kv.Key, ts kv.Timestamp) (mvcc.Version, bool, error)
	Replica(p kv.PartitionID) (mvcc.Retained, bool)
}

// cachedVersions implements versions on top of the version cache and records whether a lookup
// missed.
type cachedVersions struct {
	mvcc.Newest
	missed bool
	hits   int // number of cache hits
}

var errNotCached = kv.Errorf(kv.Internal, "a version is missing from the version cache; please report this bug")

func (a *cachedVersions) Get(k kv.Key, ts kv.Timestamp) (mvcc.Version, bool, error) {
	v, ok := a.Newest.Get(k, ts)
	if !ok {
		a.missed = true
		return v, false, errNotCached
	}
	a.hits++
	return v, true, nil
}

func (a *cachedVersions) Replica(p kv.PartitionID) (mvcc.Retained, bool) {
	kept, ok := a.Newest.Replica(p)
	a.missed = a.missed || !ok
	return kept, ok
}

// executeRead reads the requested keys. r may be nil if there are no Candidates.
func (t *Task) executeRead(view versions, r *mvcc.Reader) *Result {
	if err := t.checkRetained(view, t.At); err != nil {
		return &Result{Err: err}
	}
	resp := &kv.Response{Timestamp: t.At, Found: make([]bool, len(t.Read.Keys)), Term: t.Term, Observed: t.Observed}
	resp.Pending = t.Pending != nil
	var newest kv.Timestamp // newest version encountered, including tombstones
	var due []kv.Key
	kept := 0
	for i, k := range t.Read.Keys {
		v, ok, err := t.version(view, r, k)
		if err != nil {
			return Failed(err)
		}
		if t.At == txn.Strong {
			resp.Timestamp = v.Timestamp
			newest = max(newest, v.Timestamp)
		}
		switch {
		case !ok || v.Tombstone:
			continue
		case v.Life.TTL == 0:
		case t.Clock.Doubts(v.Lifetime(), t.At):
			return &Result{Err: t.Clock.Doubt(t.Partition)}
		case t.forces(v.Lifetime()):
			due = append(due, k)
			continue
		}
		kept += len(k) + len(v.Value)
		if err := r.Keep(kept); err != nil {
			return Failed(err)
		}
		row := v.Row(k, t.Read.Lifetimes)
		if err := t.dateLifetime(&row); err != nil {
			return &Result{Err: err}
		}
		resp.Found[i] = true
		resp.Rows = append(resp.Rows, row)
	}
	if due != nil {
		return &Result{Err: t.Lagging(), Due: due}
	}
	if t.Read.Newest {
		return t.setValidity(resp, newest, view)
	}
	return &Result{Response: resp}
}

// version returns the version of a key that a Read sees, which may be a tombstone.
func (t *Task) version(view versions, r *mvcc.Reader, k kv.Key) (mvcc.Version, bool, error) {
	if v, ok := t.Pending[string(k)]; ok {
		return v, true, nil
	}
	v, ok, err := view.Get(k, t.At)
	if err != nil || len(t.Candidates) == 0 {
		return v, ok, err
	}
	c, err := t.candidate(r, k, v, ok)
	if c != nil {
		return *c, true, nil
	}
	return v, ok, err
}

func (t *Task) executeScan(r *mvcc.Reader) *Result {
	if err := t.checkRetained(r, t.At); err != nil {
		return &Result{Err: err}
	}
	if t.Scan.Feed != nil {
		return t.executeFeed(r)
	}
	if res := t.extrapolate(r); res != nil {
		return res
	}
	s := t.Scan
	args := mvcc.ScanArgs{
		Span:      s.Span,
		Timestamp: t.At,
		Reverse:   s.Reverse,
		KeysOnly:  s.KeysOnly,
		CountOnly: s.CountOnly,
		Lifetimes: s.Lifetimes,
		Keys:      s.Keys,
		Bytes:     s.Bytes,
	}
	var newest kv.Timestamp
	args.Newest = &newest
	if s.Estimate {
		args.Size = new(int64)
	}
	page := scanPage{args: args}
	if err := page.read(r, t); err != nil {
		return Failed(err)
	}
	if err := t.screenScan(r, page.resume); err != nil {
		return Failed(err)
	}
	for i := 0; s.Lifetimes && i < len(page.rows); i++ {
		if err := t.dateLifetime(&page.rows[i]); err != nil {
			return &Result{Err: err}
		}
	}
	resp := &kv.Response{Rows: page.rows, Resume: page.resume, Timestamp: t.At, Term: t.Term, Observed: t.Observed}
	if s.CountOnly {
		resp.Count = page.count
	}
	if s.Estimate {
		resp.Size = *args.Size
	}
	if s.Newest {
		return t.setValidity(resp, newest, r)
	}
	return &Result{Response: resp}
}

// checkRetained checks at against the GC threshold of the snapshot (rule D6).
// It also checks the keys against the partition's span, because keys that were split off since the
// read was admitted may have been garbage-collected or deleted here.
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
	return kv.Errorf(kv.Unavailable, "partition %d is no longer on this node; try another node", p)
}

// executeEvaluation validates the reads and fetches the newest versions. r may be nil if there are no Spans.
func (t *Task) executeEvaluation(view versions, r *mvcc.Reader) *Result {
	e, res := t.Evaluation, &Result{}
	for _, m := range e.Keys {
		if m.IsCheck() { // it is in Newest, unless it has a pending version
			continue
		}
		v, ok, err := view.Get(m.Key, txn.Strong)
		if err != nil {
			return Failed(err)
		}
		if ok && v.Timestamp > e.Start {
			res.Conflict = m.Key
			res.Writer = v.ID
			return res
		}
		if ok && t.Clock.IsOverdue(v.Lifetime(), e.Start) {
			res.Overdue = append(res.Overdue, m.Key)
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
			res.Conflict = k
			res.Writer = v.ID
			return res
		}
		if res.Overdue, err = t.appendOverdue(res.Overdue, r, s, e.Start, ExpiringKeysMax); err != nil {
			return Failed(err)
		}
	}
	if len(e.Newest) > 0 {
		res.Versions = make([]FoundVersion, len(e.Newest))
	}
	kept := 0
	for i, k := range e.Newest {
		v, ok, err := view.Get(k, txn.Strong)
		kept += len(v.Value)
		if err == nil {
			err = r.Keep(kept)
		}
		if err != nil {
			return Failed(err)
		}
		if ok {
			res.Versions[i] = foundVersion(&v)
		}
	}
	return res
}
