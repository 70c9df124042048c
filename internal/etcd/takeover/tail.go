package takeover

import (
	"cmp"
	"crypto/sha256"
	"iter"
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvd-db/kvd/kv"
)

// effect says whether applying a log entry would change a database.
type effect int

const (
	unchanged effect = iota
	changed
	unknown // the largest, because a transaction with a part that may fail may change nothing
)

func changedIf(b bool) effect {
	if b {
		return changed
	}
	return unchanged
}

// Field numbers of etcd's InternalRaftRequest.
const (
	requestID          = 1
	requestV2          = 2 // also the method of a bare request of the version 2 API
	requestPut         = 4
	requestDelete      = 5
	requestTxn         = 6
	requestCompaction  = 7
	requestGrant       = 8
	requestRevoke      = 9
	requestAlarm       = 10
	requestHeader      = 100
	requestAuthDisable = 1011
)

// harmless lists the fields that change nothing that kvd imports. The numbers are Range,
// LeaseCheckpoint, Authenticate, UserGet, UserList, RoleList and RoleGet.
var harmless = []protowire.Number{requestID, requestHeader, requestAlarm, 3, 11, 1012, 1102, 1106, 1107, 1202}

// tail compares a database of etcd 3.4 with the log entries after its applied index. That release
// advances the index only when keys change, so entries follow it even after a clean stop.
type tail struct {
	changes   iter.Seq2[*kv.Change, error]
	compacted kv.Revision
	leases    map[uint64]bool // the leases in the database
	guarded   bool            // authentication or an alarm may have rejected any request

	granted, revoked map[uint64]uint64 // by lease, the index of its last such request
	keys             map[string]keyState
	sorted           []string
	err              error
}

// keyState holds the properties of a key that a transaction can compare.
type keyState struct {
	numbers [5]int64 // by etcd's CompareTarget
	value   [sha256.Size]byte
}

// reflected returns the highest committed index up to which no entry would change the database.
// behind is set if a later committed entry certainly would. Each entry is evaluated against the
// database as it is now, which may already reflect later entries. The first pass therefore notes
// which leases, alarms and changes of authentication follow, because they make the outcome of other
// entries uncertain.
func (t *tail) reflected(applied uint64, log *raftLog) (index uint64, behind bool) {
	entries := slices.DeleteFunc(slices.Clone(log.entries), func(e entry) bool {
		return e.index <= applied || e.index > log.commit
	})
	t.granted = map[uint64]uint64{}
	t.revoked = map[uint64]uint64{}
	for _, e := range entries {
		for f := range e.data.fields() {
			switch f.id {
			case requestGrant:
				t.granted[f.data.get(2).number] = e.index
			case requestRevoke:
				t.revoked[f.data.get(1).number] = e.index
			case requestAlarm:
				t.guarded = t.guarded || f.data.get(1).number != 0 // action 0 only lists the alarms
			case requestAuthDisable:
				t.guarded = true
			}
		}
	}
	for _, e := range entries {
		switch x := t.entry(e); {
		case x == changed && !t.guarded:
			return applied, true
		case x == unchanged && e.index == applied+1:
			applied++
		}
	}
	return applied, false
}

// entry returns the effect of a log entry on the data that kvd imports.
func (t *tail) entry(e entry) (x effect) {
	if e.ofMembers && e.term > restoredTerm { // the first term only lists the founders
		return unknown
	}
	if e.ofMembers || e.data.get(requestV2).id != 0 {
		return unchanged
	}
	for f := range e.data.fields() {
		x = max(x, t.request(e.index, f))
	}
	return x
}

// request returns the effect of one field of the request in the entry at index. A field that it
// does not recognize counts as unknown, which keeps the applied index from advancing.
func (t *tail) request(index uint64, f field) effect {
	const ttlMax = 9_000_000_000 // seconds; etcd rejects a longer lease when it applies the request
	switch first := f.data.get(1).number; {
	case f.id == requestPut:
		if lease := f.data.get(3).number; lease != 0 && !t.leases[lease] && t.granted[lease] == 0 {
			return unchanged
		}
		return t.put(f.data)
	case f.id == requestDelete:
		return t.deleteRange(f.data)
	case f.id == requestTxn:
		return t.txn(f.data, 0)
	case f.id == requestGrant && first <= ttlMax:
		lease := f.data.get(2).number
		return changedIf(!t.leases[lease] && t.revoked[lease] < index)
	case f.id == requestRevoke && t.granted[first] < index:
		return changedIf(t.leases[first])
	case f.id == requestCompaction && first <= uint64(t.compacted), slices.Contains(harmless, f.id):
		return unchanged
	}
	return unknown
}

// put returns unknown for a put that can fail, because it needs an existing key or a lease that did
// not exist throughout.
func (t *tail) put(m message) effect {
	lease, ignoreValue, ignoreLease := m.get(3).number, m.get(5).number, m.get(6).number
	if ignoreValue != 0 || ignoreLease != 0 || lease != 0 && (!t.leases[lease] || t.granted[lease] != 0) {
		return unknown
	}
	return changed
}

func (t *tail) deleteRange(m message) effect {
	return changedIf(len(t.find(m.get(1).data, m.get(2).data)) > 0)
}

// txn returns the effect of the branch that a transaction's comparisons select.
func (t *tail) txn(m message, depth int) (x effect) {
	const (
		compare, success, failure       = 1, 2, 3
		opRange, opPut, opDelete, opTxn = 1, 2, 3, 4
		rangeRevision                   = 4
		depthMax                        = 128 // bounds the stack
	)
	branch := protowire.Number(success)
	for f := range m.fields() {
		if f.id != compare {
			continue
		}
		if holds, known := t.holds(f.data); !known {
			return unknown
		} else if !holds {
			branch = failure
		}
	}
	for f := range m.fields() {
		if f.id != branch {
			continue
		}
		for op := range f.data.fields() {
			switch {
			case op.id == opRange && op.data.get(rangeRevision).number == 0: // another revision can fail
			case op.id == opPut:
				x = max(x, t.put(op.data))
			case op.id == opDelete:
				x = max(x, t.deleteRange(op.data))
			case op.id == opTxn && depth < depthMax:
				x = max(x, t.txn(op.data, depth+1))
			default:
				return unknown
			}
		}
	}
	return x
}

// holds evaluates a comparison, unless it covers a range or orders values.
func (t *tail) holds(m message) (holds, known bool) {
	const (
		equal, greater, less, notEqual = 0, 1, 2, 3
		targetValue, targetLast        = 3, 4
		firstOperand, rangeEnd         = 4, 64 // the operands are numbered in the order of the targets
	)
	result, target, key := m.get(1).number, m.get(2).number, m.get(3).data
	if result > notEqual || target > targetLast || len(m.get(rangeEnd).data) > 0 {
		return false, false
	}
	exists := len(t.find(key, nil)) > 0
	state, operand := t.keys[string(key)], m.get(protowire.Number(firstOperand+target))
	if target == targetValue {
		same := state.value == sha256.Sum256(operand.data)
		return exists && same == (result == equal), result == equal || result == notEqual
	}
	order := cmp.Compare(state.numbers[target], int64(operand.number))
	return [...]bool{equal: order == 0, greater: order > 0, less: order < 0, notEqual: order != 0}[result], true
}

// find returns the existing keys in a range of etcd's API. Its first call loads all keys, which etcd
// also had in memory.
func (t *tail) find(key, end []byte) []string {
	if t.keys == nil {
		t.keys = map[string]keyState{}
		for c, err := range t.changes {
			t.err = err
			if err != nil {
				break
			}
			delete(t.keys, string(c.Key))
			if !c.Deleted && len(c.Key) > 0 {
				numbers := [...]int64{c.Version, int64(c.CreateRevision), int64(c.ModRevision), 0, int64(c.Lease)}
				t.keys[string(c.Key)] = keyState{numbers, sha256.Sum256(c.Value)}
			}
		}
		t.sorted = slices.Sorted(maps.Keys(t.keys))
	}
	from, _ := slices.BinarySearch(t.sorted, string(key))
	if string(end) == "\x00" {
		return t.sorted[from:]
	}
	to, _ := slices.BinarySearch(t.sorted, cmp.Or(string(end), string(key)+"\x00"))
	return t.sorted[from:max(from, to)]
}
