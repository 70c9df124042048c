// Package limits validates requests to a partition. It rejects requests that are malformed or too
// large, and requests for keys or timestamps that the partition cannot serve.
package limits

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Limits checks requests against a partition's key range, its GC threshold and kvd's size limits.
type Limits struct {
	Partition  kv.PartitionID
	Descriptor *kv.Descriptor
	GC         kv.Timestamp     // GC threshold; older timestamps are rejected
	SplitOff   []*kv.Descriptor // some partitions split off from this one, for redirects
}

// FullKeyBytesMax is the maximum length of a full key, including its prefix, in any partitioning
// scheme.
const FullKeyBytesMax = kv.KeyspacePrefixBytes + kv.BucketBytes + kv.KeyBytesMax

// checkKey rejects a key that is too long or outside this partition.
func (l Limits) checkKey(k kv.Key) *kv.Error {
	if len(k) > FullKeyBytesMax {
		return kv.LimitError("the length of a key in bytes", kv.KeyBytesMax,
			int64(len(k)-kv.KeyspacePrefixBytes-kv.BucketBytes), "use a shorter key")
	}
	if !l.Descriptor.Span.Contains(k) {
		return l.wrongPartition(k)
	}
	return nil
}

// CheckKeys rejects keys that are too long or outside this partition.
func (l Limits) CheckKeys(keys ...kv.Key) *kv.Error {
	for _, k := range keys {
		if err := l.checkKey(k); err != nil {
			return err
		}
	}
	return nil
}

// CheckSpan rejects a span that extends outside this partition or whose bounds are too long.
func (l Limits) CheckSpan(s kv.Span) *kv.Error {
	if !l.Descriptor.Span.ContainsSpan(s) {
		if !l.Descriptor.Span.Contains(s.Start) {
			return l.wrongPartition(s.Start)
		}
		return l.wrongPartition(l.Descriptor.Span.End) // first key outside the partition
	}
	if max(len(s.Start), len(s.End)) > FullKeyBytesMax+1 { // allows for the successor of the longest key
		return kv.LimitError("the length of a key in bytes", FullKeyBytesMax, int64(max(len(s.Start), len(s.End))),
			"use shorter bounds")
	}
	return nil
}

func (l Limits) wrongPartition(k kv.Key) *kv.Error {
	e := KeyError(kv.WrongPartition, k, "not in partition %d; look up its partition again", l.Partition)
	e.Partition = l.Partition
	e.Descriptors = append([]*kv.Descriptor{l.Descriptor}, l.SplitOff...)
	return e
}

// CheckCommit rejects a commit that is malformed, too large, or addressed to the wrong partition.
func (l Limits) CheckCommit(q *kv.Commit) *kv.Error {
	if q.ID.IsZero() {
		return kv.Errorf(kv.Invalid, "the commit has no ID; generate one from 16 random bytes")
	}
	if n := len(q.Reads) + len(q.Spans); n+len(q.Writes) > kv.CommitKeysMax {
		return kv.LimitError("the number of keys and spans of a commit", kv.CommitKeysMax, int64(n+len(q.Writes)),
			"split the transaction")
	} else if q.Start == 0 && needsStart(q.Reads, q.Spans) {
		return kv.Errorf(kv.Invalid, "commit %v has reads but no read timestamp", q.ID)
	} else if n+len(q.Writes) == 0 {
		return kv.Errorf(kv.Invalid, "commit %v has no reads and no writes", q.ID)
	} else if len(q.Writes) == 0 && q.HasChecks() { // no entry would follow the pending versions that it saw
		return kv.Errorf(kv.Invalid, "commit %v has checks but no writes; read the keys instead", q.ID)
	}
	size, err := l.checkWrites(q.Writes)
	if err != nil {
		return err
	}
	if err := checkAdoptions(q.Writes, q.Adopts() && len(q.Reads)+len(q.Spans)+len(q.Parts) == 0); err != nil {
		return err
	}
	if len(q.Parts) > 0 {
		if err := l.checkParts(q, size); err != nil {
			return err
		}
	}
	if size > kv.CommitBytesMax {
		return kv.LimitError("the size of a commit in bytes", kv.CommitBytesMax, int64(size), "split the transaction")
	}
	return l.checkReads(q.ID, q.Reads, q.Spans)
}

// needsStart reports whether there is anything to validate against a read timestamp.
func needsStart(reads []kv.ReadMark, spans []kv.Span) bool {
	return len(spans) > 0 || slices.ContainsFunc(reads, func(m kv.ReadMark) bool { return !m.IsCheck() })
}

// checkParts rejects a multi-partition commit that this partition cannot coordinate. Each
// participant checks the contents of its own part.
func (l Limits) checkParts(q *kv.Commit, size int) *kv.Error {
	if len(q.Writes) == 0 {
		return kv.Errorf(kv.Invalid,
			"commit %v has no write in the partition that received it; send it to the partition of its first write",
			q.ID)
	}
	keys := len(q.Reads) + len(q.Spans) + len(q.Writes)
	named := make(map[kv.PartitionID]bool, len(q.Parts))
	for i := range q.Parts {
		p := &q.Parts[i]
		n := len(p.Reads) + len(p.Spans) + len(p.Writes)
		if p.Partition == l.Partition || p.Partition == 0 || named[p.Partition] || n == 0 {
			return kv.Errorf(kv.Invalid, "commit %v has a duplicate, empty or invalid part for partition %d",
				q.ID, p.Partition)
		}
		if q.Start == 0 && needsStart(p.Reads, p.Spans) {
			return kv.Errorf(kv.Invalid, "commit %v has reads but no read timestamp", q.ID)
		}
		named[p.Partition] = true
		keys += n
		for j := range p.Writes {
			size += len(p.Writes[j].Key) + len(p.Writes[j].Value)
		}
	}
	if keys > kv.CommitKeysMax {
		return kv.LimitError("the number of keys and spans of a commit", kv.CommitKeysMax, int64(keys),
			"split the transaction")
	}
	if size > kv.CommitBytesMax {
		return kv.LimitError("the size of a commit in bytes", kv.CommitBytesMax, int64(size), "split the transaction")
	}
	return nil
}

// CheckPrepare rejects a Prepare that is malformed, too large, or addressed to the wrong partition.
func (l Limits) CheckPrepare(q *kv.Prepare) *kv.Error {
	n := len(q.Reads) + len(q.Spans) + len(q.Writes)
	switch {
	case q.ID.IsZero() || q.Partition == 0 || q.Partition == l.Partition && q.InMemory ||
		len(q.Anchor) == 0 || n == 0:
		return kv.Errorf(kv.Invalid,
			"the Prepare of transaction %v needs an ID, an anchor (the commit's first written key) in another partition and at least one key or span to lock",
			q.ID)
	case n > kv.CommitKeysMax:
		return kv.LimitError("the number of keys and spans of a commit", kv.CommitKeysMax, int64(n),
			"split the transaction")
	case q.Start == 0 && needsStart(q.Reads, q.Spans):
		return kv.Errorf(kv.Invalid, "transaction %v has reads but no read timestamp", q.ID)
	}
	if _, err := l.checkWrites(q.Writes); err != nil {
		return err
	}
	if err := checkAdoptions(q.Writes, false); err != nil {
		return err
	}
	return l.checkReads(q.ID, q.Reads, q.Spans)
}

// checkWrites checks each write and returns the total size of the keys and values.
func (l Limits) checkWrites(ws []kv.Write) (size int, err *kv.Error) {
	renewals := 0
	for i := range ws {
		// A renewal logs the stored value again, which the size of the commit does not include.
		if ws[i].Life.Mode == kv.LifeRenew {
			renewals++
		}
		if renewals > 1 {
			return 0, KeyError(kv.Invalid, ws[i].Key, "a commit can renew only one key in each partition")
		}
		if err := l.checkWrite(&ws[i]); err != nil {
			return 0, err
		}
		size += len(ws[i].Key) + len(ws[i].Value)
	}
	return size, nil
}

func (l Limits) checkWrite(w *kv.Write) *kv.Error {
	if err := l.checkKey(w.Key); err != nil {
		return err
	}
	if w.Kind < kv.WritePut || w.Kind > kv.WriteAdd {
		return KeyError(kv.Invalid, w.Key, "unknown write kind %d", w.Kind)
	}
	if err := checkExpect(w.Key, &w.Expect); err != nil {
		return err
	}
	if len(w.Value) > kv.ValueBytesMax {
		return kv.LimitError("the length of a value in bytes", kv.ValueBytesMax, int64(len(w.Value)),
			"split the value across several keys")
	}
	if w.Key.IsOutcomeKey() || w.Key.IsPlaceholder() && (w.Derived() || w.Expect.Kind != kv.ExpectNothing) {
		return KeyError(kv.Invalid, w.Key, "the key is reserved for appends, which cannot depend on a stored value")
	}
	if !validLife(w) {
		return KeyError(kv.Invalid, w.Key, "the lifetime %+v does not suit a write of kind %d", w.Life, w.Kind)
	}
	return nil
}

func checkExpect(key kv.Key, x *kv.Expect) *kv.Error {
	if x.Kind > kv.ExpectPresent || x.Kind == kv.ExpectVersion && x.Version == 0 {
		return KeyError(kv.Invalid, key,
			"invalid write condition of kind %d; to require a missing key, expect absence instead of version 0", x.Kind)
	}
	if x.Kind == kv.ExpectBetween && x.Min > x.Max {
		return KeyError(kv.Invalid, key, "the condition's lower bound %d is above its upper bound %d; swap them",
			x.Min, x.Max)
	}
	return nil
}

func validLife(w *kv.Write) bool {
	switch w.Life.Mode {
	case kv.LifeDefault:
		return w.Life.IsZero()
	case kv.LifeSet, kv.LifeKeep:
		return w.Life.Valid() && w.Kind != kv.WriteDelete
	case kv.LifeRenew:
		return w.Life.Valid() && w.Kind == kv.WritePut && w.Expect.Kind == kv.ExpectPresent
	case kv.LifeAdopt:
		return w.Life.Valid() && !w.Life.IsZero() && w.Kind == kv.WritePut && w.Expect.Kind == kv.ExpectVersion
	}
	return false
}

// checkAdoptions rejects writes that adopt a lifetime unless allowed is true, and all others if it is.
func checkAdoptions(ws []kv.Write, allowed bool) *kv.Error {
	for i := range ws {
		if (ws[i].Life.Mode == kv.LifeAdopt) != allowed {
			return KeyError(kv.Invalid, ws[i].Key, "a commit that adopts lifetimes can do nothing else")
		}
	}
	return nil
}

func (l Limits) checkReads(id kv.TxID, reads []kv.ReadMark, spans []kv.Span) *kv.Error {
	for i := range reads {
		err := l.checkKey(reads[i].Key)
		if err == nil && reads[i].IsCheck() {
			err = checkExpect(reads[i].Key, reads[i].Expect)
		}
		if err != nil {
			return err
		}
	}
	for _, s := range spans {
		if s.IsEmpty() {
			return kv.Errorf(kv.Invalid, "commit %v has an empty read span", id)
		}
		if err := l.CheckSpan(s); err != nil {
			return err
		}
	}
	return nil
}

func (l Limits) CheckOutcome(q *kv.OutcomeOf) *kv.Error {
	if q.ID.IsZero() || len(q.Anchor) == 0 {
		return kv.Errorf(kv.Invalid, "an outcome query needs the commit's ID and its first written key")
	}
	return l.checkKey(q.Anchor)
}

// checkTimestamp rejects a timestamp below the GC threshold. 0 means no timestamp and is accepted.
// Future timestamps are detected later, when the read is admitted.
func (l Limits) checkTimestamp(ts kv.Timestamp) *kv.Error {
	if ts != 0 && ts < l.GC {
		return TooOld(l.Partition, ts, l.GC)
	}
	return nil
}

func (l Limits) CheckScan(q *kv.Scan) *kv.Error {
	if q.Keys < 0 || q.Bytes < 0 {
		return kv.Errorf(kv.Invalid, "scan limits must not be negative, got %d keys and %d bytes", q.Keys, q.Bytes)
	}
	if q.Keys > kv.ScanPageKeysMax {
		return kv.LimitError("the number of keys in one scan answer", kv.ScanPageKeysMax, int64(q.Keys),
			"request a smaller page and continue from its resume key")
	}
	if q.Bytes > kv.ScanPageBytesMax {
		return kv.LimitError("the size of one scan answer in bytes", kv.ScanPageBytesMax, int64(q.Bytes),
			"request a smaller page and continue from its resume key")
	}
	if err := l.CheckSpan(q.Span); err != nil {
		return err
	}
	if q.Newest && (q.Timestamp != 0 || q.NotBefore != 0) {
		return kv.Errorf(kv.Invalid, "a scan of the newest versions cannot have a timestamp or a staleness bound")
	}
	if q.Estimate && (!q.CountOnly || q.Reverse || q.After != 0) {
		return kv.Errorf(kv.Invalid, "an estimate must be a forward count of all keys in its span")
	}
	if q.Feed != nil {
		if err := l.checkFeed(q); err != nil {
			return err
		}
	}
	return l.checkBound(q.Timestamp, q.NotBefore)
}

// checkFeed rejects options that are invalid for a change feed scan.
func (l Limits) checkFeed(q *kv.Scan) *kv.Error {
	f := q.Feed
	switch {
	case q.Reverse || q.KeysOnly || q.CountOnly || q.Newest || q.Keys != 0:
		return kv.Errorf(kv.Invalid,
			"a scan of changes returns all keys and values in time order; remove the reverse, keys-only, count-only, newest and key limit options")
	case f.After == 0:
		return kv.Errorf(kv.Invalid, "a scan of changes needs a start timestamp; obtain one with a read first")
	case q.Timestamp != 0 && q.Timestamp < f.After:
		return kv.Errorf(kv.Invalid, "a scan of changes starts after %v, which is later than its end, %v",
			f.After, q.Timestamp)
	case q.NotBefore != 0 || f.Wait != 0 && q.Timestamp != 0:
		return kv.Errorf(kv.Invalid,
			"a scan of changes cannot have a staleness bound, and cannot both wait and have an end timestamp")
	}
	return l.checkTimestamp(f.After)
}

// checkBound rejects a read that has both a timestamp and a lower bound, or a timestamp below the
// GC threshold.
func (l Limits) checkBound(at, notBefore kv.Timestamp) *kv.Error {
	if at != 0 && notBefore != 0 {
		return kv.Errorf(kv.Invalid, "a read cannot have both a timestamp and a staleness bound; remove one of them")
	}
	return l.checkTimestamp(at)
}

func (l Limits) CheckRead(q *kv.Read) *kv.Error {
	if len(q.Keys) == 0 {
		return kv.Errorf(kv.Invalid, "a read needs at least one key")
	}
	if len(q.Keys) > kv.GetManyKeysMax {
		return kv.LimitError("the number of keys of one read", kv.GetManyKeysMax, int64(len(q.Keys)), "split the read")
	}
	if err := l.CheckKeys(q.Keys...); err != nil {
		return err
	}
	if q.Newest && (q.Timestamp != 0 || q.NotBefore != 0 || !q.Claim.IsZero() || q.Unchanged != 0) {
		return kv.Errorf(kv.Invalid,
			"a read of the newest versions cannot have a timestamp, a staleness bound, a claim (a declared intent to write the keys) or a check for unchanged keys")
	}
	if q.Until != 0 && !q.Newest {
		return kv.Errorf(kv.Invalid, "only a read of the newest versions can limit the time until which it is valid")
	}
	if q.Unchanged != 0 {
		return l.checkUnchanged(q)
	}
	if q.Protect != nil {
		if err := l.checkProtection(q.Protect); err != nil {
			return err
		}
	}
	return l.checkBound(q.Timestamp, q.NotBefore)
}

func (l Limits) checkProtection(p *kv.Protection) *kv.Error {
	if n := len(p.Reads) + len(p.Spans) + len(p.Writes); n > kv.CommitKeysMax {
		return kv.LimitError("the number of keys and spans of a claim", kv.CommitKeysMax, int64(n),
			"split the transaction")
	}
	if _, err := l.checkWrites(p.Writes); err != nil {
		return err
	}
	return l.checkReads(kv.TxID{}, p.Reads, p.Spans)
}

// checkUnchanged validates a query for how long keys have remained unchanged (rule D12).
func (l Limits) checkUnchanged(q *kv.Read) *kv.Error {
	if q.Follower || q.NotBefore != 0 || q.Validates() && (q.Timestamp == 0 || q.Protect != nil) {
		return kv.Errorf(kv.Invalid,
			"only the leader can check whether keys are unchanged; remove the staleness bound, the claim (the declared intent to write the keys) and the follower option")
	}
	if q.Timestamp != 0 && q.Timestamp < q.Unchanged {
		return kv.Errorf(kv.Invalid,
			"the keys were read at %v, which is later than %v, the timestamp up to which they are to be checked",
			q.Unchanged, q.Timestamp)
	}
	return l.checkTimestamp(q.Unchanged)
}

func TooOld(p kv.PartitionID, ts, gc kv.Timestamp) *kv.Error {
	e := kv.Errorf(kv.TooOld,
		"timestamp %v is too old: partition %d retains versions only since %v", ts, p, gc).
		WithRemedy("; retry with a newer timestamp")
	e.Partition = p
	e.Oldest = gc
	return e
}

// KeyError returns an error about one key. The message omits the key, because extracting the user's
// part of it requires the keyspace's partitioning scheme. kv.Keyspace.UserError adds the key later.
func KeyError(k kv.Kind, key kv.Key, format string, args ...any) *kv.Error {
	e := kv.Errorf(k, format, args...)
	e.Key = key
	return e
}

// Sealed returns the error for a request to a sealed partition. Its kind makes a client refresh its
// partition map, and its key stops a coordinator from looking for the partition on other nodes.
func Sealed(d *kv.Descriptor) *kv.Error {
	e := kv.Errorf(kv.WrongPartition, "the keyspace of partition %d has been dropped", d.Partition).
		WithRemedy("; the request was not executed")
	e.Partition = d.Partition
	e.Key = d.Span.Start
	return e
}
