package identity

import (
	"errors"
	"io"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/wire"
)

// Protocol is the ALPN name of an encrypted pipe connection on which the node replies to a Question
// unasked. The client cannot ask there, because its first batch must have the token.
const Protocol = "kvd-id"

// FrameCluster is the type of the frame that asks a node for its cluster.
const FrameCluster wire.FrameType = 8

const questionID = 1

// Question returns a batch that asks a node for its cluster.
func Question() []byte {
	return append(wire.AppendHead(nil, 0), 0, 0, 0, 2, byte(FrameCluster), questionID) // the length is 2
}

// Reply returns the error with which a backend names its cluster.
func Reply(backend any) *kv.Error {
	if n, ok := backend.(Node); ok {
		return Admit(n, []string{probeValue})
	}
	return kv.Errorf(kv.Invalid, "this node reports its cluster only in its map: call Admin.Topology")
}

// Greeting returns a batch with the reply to Question.
func Greeting(backend any) []byte {
	return wire.AppendError(wire.AppendHead(nil, 0), questionID, Reply(backend))
}

// ReadReply reads the reply to Question, and returns the cluster ID. That is 0 if the node is too old to
// understand the question.
func ReadReply(from io.Reader) (uint64, error) {
	for {
		batch, err := wire.ReadFirstBatch(from)
		if err != nil && kv.KindOf(err) != kv.Denied { // Denied stands for an excessive length
			return 0, err
		}
		b, bad := wire.OpenBatch(batch)
		f, ok := b.Next()
		if bad != nil || b.Err() != nil || ok && f.Type != wire.FrameError {
			return 0, errors.New("the server is not a kvd node")
		} else if !ok {
			continue // a heartbeat
		}
		e := wire.DecodeError(f.Body)
		if id := OfRefusal(e); id != 0 || f.ID == questionID && e.Kind == kv.Invalid {
			return id, nil
		}
		return 0, e
	}
}
