package api

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
)

// An empty comparison takes two bytes in a request, and far more once it is decoded. The limit on
// operations is checked only after that, so the messages of a request are counted first.
const (
	// decodedMessageBytes is the memory of one decoded message, such as a comparison.
	decodedMessageBytes = 160
	// unchargedMessages exceeds the messages of any flat transaction within etcd's default limit.
	unchargedMessages = 1024
	// decodedDepthMax limits the nesting of transactions, and so the stack of the decoder. It is
	// above kv.TransactionDepthMax, so that checkDepth reports the depth of a plausible request.
	decodedDepthMax = 4 * kv.TransactionDepthMax
)

// Field numbers of TxnRequest and RequestOp.
const fieldSuccess, fieldFailure, fieldRequestTxn = 2, 3, 4

// decodedExcess returns the memory that the messages of a request take beyond the charge for its
// size.
func decodedExcess(messages, bytes int) int64 {
	return max(0, int64(messages-unchargedMessages)*decodedMessageBytes-memory.BodyCopies*int64(bytes))
}

// inspectRequest implements admission.Port.Inspect.
func inspectRequest(request any, data mem.BufferSlice) (int64, *kv.Error) {
	if _, isTxn := request.(*pb.TxnRequest); !isTxn || data.Len() <= 2*unchargedMessages {
		return 0, nil
	}
	whole := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer whole.Free()
	messages, deepest := measureTxn(whole.ReadOnlyData(), 1)
	if deepest > decodedDepthMax {
		return 0, tooDeep(deepest)
	}
	return decodedExcess(messages, whole.Len()), nil
}

// measureTxn returns the number of messages in an encoded TxnRequest at the given depth, and the
// greatest depth in it. It does not descend beyond decodedDepthMax.
func measureTxn(b []byte, depth int) (messages, deepest int) {
	deepest = depth
	if depth > decodedDepthMax {
		return 0, deepest
	}
	eachMessage(b, func(field protowire.Number, op []byte) {
		messages++
		if field != fieldSuccess && field != fieldFailure {
			return
		}
		eachMessage(op, func(field protowire.Number, txn []byte) {
			messages++
			if field == fieldRequestTxn {
				n, d := measureTxn(txn, depth+1)
				messages, deepest = messages+n, max(deepest, d)
			}
		})
	})
	return messages, deepest
}

// eachMessage calls f for each length-delimited field. It stops at damage, as the decoder does.
func eachMessage(b []byte, f func(protowire.Number, []byte)) {
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeField(b)
		if n < 0 {
			return
		}
		if kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(b)
			value, _ := protowire.ConsumeBytes(b[tag:])
			f(field, value)
		}
		b = b[n:]
	}
}
