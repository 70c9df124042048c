package revision

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

// An outline is a compact encoding of a transaction response that contains no keys. It is short
// enough to be stored in the receipt, so no old versions are needed to rebuild the response. This
// is a stored format, and all fields are uvarints:
//
//	outline = [2 * number of results + succeeded][result]...
//	result  = [4 * count + 2 * more], or [1][outline] for a nested transaction
const outlineBytesMax = 256

const (
	outlineNested = 1
	outlineMore   = 2
)

// appendOutline appends the outline of a response to dst. It returns false if the response contains
// keys or the outline is too long.
func appendOutline(dst []byte, succeeded bool, results []kv.Result) (_ []byte, ok bool) {
	head := uint64(len(results)) << 1
	if succeeded {
		head++
	}
	dst = binary.AppendUvarint(dst, head)
	for i := range results {
		switch r := &results[i]; {
		case len(r.Rows) > 0 || len(dst) > outlineBytesMax:
			return nil, false
		case r.Transaction != nil:
			dst, ok = appendOutline(append(dst, outlineNested), r.Transaction.Succeeded, r.Transaction.Results)
			if !ok {
				return nil, false
			}
		case r.More:
			dst = binary.AppendUvarint(dst, uint64(r.Count)<<2|outlineMore)
		default:
			dst = binary.AppendUvarint(dst, uint64(r.Count)<<2)
		}
	}
	return dst, true
}

// decodeOutline decodes an outline, and returns false if it is malformed.
func decodeOutline(b []byte) (kv.TransactionResult, bool) {
	r := codec.NewReader(b)
	t := readOutline(&r, 1)
	return t, r.Done()
}

func readOutline(r *codec.Reader, depth int) kv.TransactionResult {
	head := r.Uvarint()
	t := kv.TransactionResult{Succeeded: head&1 != 0}
	for n := head >> 1; n > 0 && !r.Failed(); n-- {
		switch x := r.Uvarint(); {
		case x&outlineNested == 0:
			t.Results = append(t.Results, kv.Result{Count: int64(x >> 2), More: x&outlineMore != 0})
		case x == outlineNested && depth < kv.TransactionDepthMax:
			nested := readOutline(r, depth+1)
			t.Results = append(t.Results, kv.Result{Transaction: &nested})
		default:
			r.Fail("an outline is malformed")
		}
	}
	return t
}
