package view

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/limits"
)

// Follow holds the state of a follower read (rule G5). The read needs no leader, because below a
// closed timestamp the only possible change is that locks become versions.
type Follow struct {
	// replica and applied are the replica ID and log index with which the node verified that the
	// timestamp is closed. The snapshot must belong to the same replica and be at least as recent.
	replica   kv.ReplicaID
	applied   kv.LogIndex
	locks     []followerLock // locks that the read's first attempt found, in key order
	queried   []kv.Attempt
	responses []anchorResponse
	left      int
}

// followerLock is a lock that a follower read encountered.
type followerLock struct {
	key     kv.Key
	attempt int // index of the lock's transaction in Follow.queried
}

// anchorResponse is an anchor's response to a follower read's outcome query.
type anchorResponse struct {
	known  bool
	commit kv.Timestamp // 0 if undecided or committed above the read's timestamp
}

// FollowLocksMax limits the number of locks that a follower read may encounter. Beyond it, the read
// is passed to the leader, which has the locks in memory.
const FollowLocksMax = 1024

// FollowerTask returns a task for a follower read. The timestamp at must be closed at a log index
// that the replica has applied. The task's result is the response, unless Unanswered reports that
// it encountered locks; see Questions.
func FollowerTask(
	id lead.RequestID, q *kv.Request, at, observed kv.Timestamp, replica kv.ReplicaID, applied kv.LogIndex,
) *Task {
	t := &Task{
		Request: id, Partition: q.Partition, Serve: true, Read: q.Read, Scan: q.Scan, At: at, Observed: observed,
		Follow: &Follow{replica: replica, applied: applied},
	}
	if q.Trace {
		t.Timer = &Timer{}
	}
	return t
}

// On records the executing node in the task's timing, if the task is timed.
func (t *Task) On(node kv.NodeID) {
	if t.Timer != nil {
		t.Timer.Spent.Node = node
	}
}

// Follows reports whether the task was created by FollowerTask.
func (t *Task) Follows() bool { return t.Follow != nil }

// Unanswered reports whether the read encountered locks, so that res is not a response yet.
func (t *Task) Unanswered(res *Result) bool { return len(res.Locks) > 0 || res.moreLocks }

// executeFollower performs the read if it encounters no locks or has already queried their anchors.
// Otherwise it returns the locks. A lock that was not in the first snapshot is ignored: its entry
// is above the closed index, so its transaction had not prepared when the timestamp was allocated.
func (t *Task) executeFollower(r *mvcc.Reader) *Result {
	f := t.Follow
	applied, err := r.Applied(t.Partition)
	if err != nil {
		return Failed(err)
	}
	kept, ok := r.Replica(t.Partition)
	if !ok || kept.Replica != f.replica || applied < f.applied {
		return Failed(replicaRemoved(t.Partition))
	}
	if err := t.checkFollower(&kept); err != nil {
		return Failed(err)
	}
	if f.queried == nil {
		locks, more, err := t.exclusiveLocks(r, kept.Descriptor.Span)
		if err != nil {
			return Failed(err)
		}
		if len(locks) > 0 || more {
			return &Result{Locks: locks, moreLocks: more}
		}
	}
	if t.Read != nil {
		return t.executeRead(r, r)
	}
	return t.executeScan(r)
}

// checkFollower validates the request as a leader would, using the applied state.
func (t *Task) checkFollower(kept *mvcc.Retained) error {
	applied := limits.Limits{Partition: t.Partition, Descriptor: kept.Descriptor, GC: kept.GC}
	var err *kv.Error
	switch {
	case kept.Sealed: // the name may belong to another keyspace at the read's timestamp (rule Q2)
		err = limits.Sealed(kept.Descriptor)
	case t.Read != nil:
		err = applied.CheckRead(t.Read)
	default:
		err = applied.CheckScan(t.Scan)
	}
	if err != nil {
		return err
	}
	return nil
}

// exclusiveLocks returns the exclusive locks that the read encounters in the snapshot, in key order
// and without their values. more is true if the search has stopped at its limit. The locks that
// the read ignores count toward that limit, so the list may then have any length.
func (t *Task) exclusiveLocks(r *mvcc.Reader, partition kv.Span) (locks []mvcc.Lock, more bool, err error) {
	add := func(k *mvcc.Lock) error {
		if k.Write != kv.WriteAdd && ignoredByFollower(k, t.At) { // an add lock stands for all on its key
			return nil
		}
		k.Value = nil
		locks = append(locks, *k)
		return nil
	}
	for _, tail := range t.Tails().Within(partition) {
		if more, err = r.ExclusiveLocks(tail.Span, FollowLocksMax+1, add); more || len(locks) > 0 || err != nil {
			return nil, true, err // only the leader can wait for an append
		}
	}
	if t.Scan != nil {
		more, err = r.ExclusiveLocks(t.Scan.Span, FollowLocksMax+1, add)
		return locks, more, err
	}
	for _, key := range t.Read.Keys {
		k, ok, err := r.LockOn(key)
		if err != nil {
			return nil, false, err
		}
		if ok {
			_ = add(k)
		}
	}
	return locks, false, nil
}

// Questions returns the outcome queries to send to the anchors of the locks in res, one per
// transaction. Pass the responses to Answered. Questions returns false if the leader must serve the
// read instead.
func (t *Task) Questions(res *Result) ([]*kv.Request, bool) {
	f := t.Follow
	if res.moreLocks || len(res.Locks) > FollowLocksMax {
		return nil, false
	}
	unreadable := func(k mvcc.Lock) bool { return k.Write == kv.WriteAdd || k.Key.IsPlaceholder() }
	if slices.ContainsFunc(res.Locks, unreadable) {
		return nil, false
	}
	numbers := make(map[kv.TxID]int)
	var qs []*kv.Request
	for i := range res.Locks {
		k := &res.Locks[i]
		n, ok := numbers[k.ID]
		if !ok {
			n = len(f.queried)
			numbers[k.ID] = n
			f.queried = append(f.queried, k.Attempt)
			qs = append(qs, &kv.Request{Partition: k.Partition, Outcome: &kv.OutcomeOf{
				ID: k.ID, Term: k.Term, AsOf: k.AsOf, Anchor: k.Anchor, Ask: kv.AskRead, At: t.At,
			}})
		}
		f.locks = append(f.locks, followerLock{key: k.Key, attempt: n})
	}
	f.responses = make([]anchorResponse, len(f.queried))
	f.left = len(f.queried)
	return qs, true
}

// Answered records the response to query i (rules D8a, D8b). It returns false if the leader must
// serve the read instead, because the anchor is unreachable or has no record. A missing record does
// not prove an abort here, since this replica may not have applied the lock's resolution yet (rules
// E7, G5).
func (t *Task) Answered(i int, resp *kv.Response, err *kv.Error) bool {
	f := t.Follow
	switch {
	case f.responses[i].known:
		return true
	case err != nil, resp.Outcome == kv.OutcomeAborted:
		return false
	}
	f.left--
	f.responses[i].known = true
	if resp.Outcome == kv.OutcomeCommitted && resp.Timestamp <= t.At {
		f.responses[i].commit = resp.Timestamp
	}
	return true
}

// Again returns a task that repeats the read using the anchors' responses. It returns false if some
// responses are still missing.
func (t *Task) Again() (*Task, bool) {
	f := t.Follow
	if f.left > 0 {
		return nil, false
	}
	var committed []Candidate
	for _, k := range f.locks {
		if c := f.responses[k.attempt].commit; c != 0 {
			committed = append(committed, Candidate{
				Key:       k.key,
				ID:        f.queried[k.attempt].ID,
				Timestamp: c,
			})
		}
	}
	again := *t
	again.SetCandidates(committed)
	return &again, true
}
