package wire

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
)

func appendPortions(b []byte, all []kv.Portion) []byte {
	b = binary.AppendUvarint(b, uint64(len(all)))
	for i := range all {
		p := &all[i]
		b = binary.AppendUvarint(b, uint64(p.Partition))
		b = binary.AppendUvarint(b, uint64(len(p.Keys)))
		for _, k := range p.Keys {
			b = kv.AppendBytes(b, k)
		}
		if len(p.Keys) == 0 {
			b = appendTimestamp(appendSpan(b, p.Span), p.After)
		}
	}
	return b
}

func decodePortions(r *reader) []kv.Portion {
	n := r.count()
	if n == 0 || n > kv.PortionsMax {
		r.fail()
		return nil
	}
	all := make([]kv.Portion, n)
	for i := range all {
		p := &all[i]
		p.Partition = kv.PartitionID(r.Uvarint())
		for range r.count() {
			p.Keys = append(p.Keys, r.Bytes())
		}
		if len(p.Keys) == 0 {
			p.Span = r.span()
			p.After = r.timestamp()
		}
	}
	return all
}

// setPortions adds portions to the decoded operation, which must be a read or a scan.
func (op *Op) setPortions(r *reader, all []kv.Portion) {
	switch q := &op.Request; {
	case all == nil:
	case q.Read != nil:
		q.Read.Across = all
	case q.Scan != nil:
		q.Scan.Across = all
	default:
		r.fail()
	}
}
