package wire

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
)

func appendLeaseScope(b []byte, s *kv.LeaseScope) []byte {
	b = binary.AppendUvarint(append(b, flag(s.Marks, 1)|flag(s.Shared, 2)), uint64(s.Owner))
	b = binary.AppendUvarint(b, uint64(len(s.Writable)))
	for _, w := range s.Writable {
		b = appendKeys(b, kv.Keys{Key: w.Start, End: w.End})
	}
	return b
}

// decodeScoped reads a lease scope and the request that it restricts.
func decodeScoped(r *reader, local bool) *kv.RevisionedRequest {
	flags := r.flags(1 | 2)
	s := &kv.LeaseScope{Marks: flags&1 != 0, Shared: flags&2 != 0, Owner: r.lease()}
	for n := r.count(); n > 0 && !r.Failed(); n-- {
		k := r.keys()
		s.Writable = append(s.Writable, kv.Span{Start: k.Key, End: k.End})
	}
	what := r.Byte()
	if kind := what &^ revisionedLocal; local || kind != revisionedTransaction && kind != revisionedLease {
		r.fail()
		return nil
	}
	q := decodeRevisionedPart(r, what)
	q.Scope = s
	return q
}
