package view

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/limits"
)

// Follow is what a read at a replica that does not lead goes by (rule G5). Nothing of it needs a lease:
// below a closed timestamp nothing changes any more but that locks turn into versions.
type Follow struct {
	// replica and applied are those by which the node saw that the timestamp is covered. The state that
	// is read must be the same replica's, and not an older one.
	replica   kv.ReplicaID
	applied   kv.LogIndex
	locks     []followerLock // in the first state that was read, by key
	asked     []kv.Attempt
	responses []anchorResponse
	left      int
}

// followedLock is a lock in the way of a follower's read.
type followerLock struct {
	key     kv.Key
	attempt int // among those asked about
}

// followed is what an anchor has said to a follower's read.
type anchorResponse struct {
	known  bool
	commit kv.Timestamp // 0: undecided, or above the read's timestamp
}

// FollowLocksMax bounds the locks that one read of a follower may meet: beyond it the leader answers,
// which has them in memory.
const FollowLocksMax = 1024

// FollowerTask is a read of a replica that does not lead, at a timestamp that is closed there with an
// index that it has applied. Its result is the answer, unless Questions says otherwise.
func FollowerTask(id lead.RequestID, q *kv.Request, at, heard kv.Timestamp, replica kv.ReplicaID, applied kv.LogIndex) *Task {
	t := &Task{
		Request: id, Partition: q.Partition, Serve: true, Read: q.Read, Scan: q.Scan, At: at, Heard: heard,
		Follow: &Follow{replica: replica, applied: applied},
	}
	if q.Trace {
		t.Timer = &Timer{}
	}
	return t
}

// On says to those who ask where the time goes on which node the task is.
func (t *Task) On(node kv.NodeID) {
	if t.Timer != nil {
		t.Timer.Spent.Node = node
	}
}

// Follows reports whether the task was made by FollowerTask.
func (t *Task) Follows() bool { return t.Follow != nil }

// Unanswered reports whether the result is no answer yet: locks are in the way.
func (t *Task) Unanswered(res *Result) bool { return len(res.Locks) > 0 }

// executeFollower reads if there is no lock in the way, or their anchors were asked. A lock that was not
// in the first state is ignored: its entry lies above the closed index, so its transaction had not
// prepared when the timestamp was drawn.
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
	if f.asked == nil {
		locks, err := t.exclusiveLocks(r)
		if err != nil {
			return Failed(err)
		}
		if len(locks) > 0 {
			return &Result{Locks: locks}
		}
	}
	if t.Read != nil {
		return t.executeRead(r, r)
	}
	return t.executeScan(r)
}

// checkFollower insists on what a leader insists on, by the applied state.
func (t *Task) checkFollower(kept *mvcc.Retained) error {
	applied := limits.Limits{Partition: t.Partition, Descriptor: kept.Descriptor, GC: kept.GC}
	var err *kv.Error
	if t.Read != nil {
		err = applied.CheckRead(t.Read)
	} else {
		err = applied.CheckScan(t.Scan)
	}
	if err != nil {
		return err
	}
	return nil
}

// exclusiveLocks are the locks of a state that the read meets, by key, without their values.
func (t *Task) exclusiveLocks(r *mvcc.Reader) (locks []mvcc.Lock, err error) {
	add := func(k *mvcc.Lock) error {
		if ignoredByFollower(k, t.At) {
			return nil
		}
		k.Value = nil
		locks = append(locks, *k)
		return nil
	}
	if t.Scan != nil {
		err = r.ExclusiveLocks(t.Scan.Span, FollowLocksMax+1, add)
		return locks, err
	}
	for _, key := range t.Read.Keys {
		k, ok, err := r.LockOn(key)
		if err != nil {
			return nil, err
		}
		if ok {
			_ = add(k)
		}
	}
	return locks, nil
}

// Questions are what the anchors of the locks in the way must be asked, one for each
// transaction; Answered takes the answers. It reports false if the leader must answer.
func (t *Task) Questions(res *Result) ([]*kv.Request, bool) {
	f := t.Follow
	if len(res.Locks) > FollowLocksMax {
		return nil, false
	}
	numbers := make(map[kv.TxID]int)
	var qs []*kv.Request
	for i := range res.Locks {
		k := &res.Locks[i]
		n, ok := numbers[k.ID]
		if !ok {
			n = len(f.asked)
			numbers[k.ID] = n
			f.asked = append(f.asked, k.Attempt)
			qs = append(qs, &kv.Request{Partition: k.Partition, Outcome: &kv.OutcomeOf{
				ID: k.ID, Term: k.Term, AsOf: k.AsOf, Anchor: k.Anchor, Ask: kv.AskRead, At: t.At,
			}})
		}
		f.locks = append(f.locks, followerLock{key: k.Key, attempt: n})
	}
	f.responses, f.left = make([]anchorResponse, len(f.asked)), len(f.asked)
	return qs, true
}

// Answered takes the answer to question i (rules D8a, D8b). It reports false if the leader must answer: the anchor
// cannot be asked, or has no record, which proves nothing here, since this replica may only not have
// applied yet what removed the lock (rules E7, G5).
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

// Again is the same read with what the anchors have said; false: not all have answered.
func (t *Task) Again() (*Task, bool) {
	f := t.Follow
	if f.left > 0 {
		return nil, false
	}
	again := *t
	for _, k := range f.locks {
		if c := f.responses[k.attempt].commit; c != 0 {
			again.Candidates = append(again.Candidates, Candidate{Key: k.key, ID: f.asked[k.attempt].ID, Timestamp: c})
		}
	}
	return &again, true
}
