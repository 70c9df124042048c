package identity

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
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

// nodeMark precedes the node's ID at the end of a reply.
const nodeMark = "; node "

// Reply returns the error with which a node names its cluster and itself.
func Reply(n Member) *kv.Error {
	e := Admit(n, []string{probeValue})
	if e.What != Mark {
		return e
	}
	return e.WithMessage("%s%s%d", e.Quote(), nodeMark, n.Info().ID)
}

// Greeting returns a batch with the reply to Question.
func Greeting(n Member) []byte {
	return wire.AppendError(wire.AppendHead(nil, 0), questionID, Reply(n))
}

// ReadReply reads the reply to Question, and returns the IDs of the cluster and the node.
func ReadReply(from io.Reader) (cluster uint64, node kv.NodeID, _ error) {
	for {
		batch, err := wire.ReadFirstBatch(from)
		if err != nil && kv.KindOf(err) != kv.Denied { // Denied stands for an excessive length
			return 0, 0, err
		}
		b, bad := wire.OpenBatch(batch)
		f, ok := b.Next()
		if bad != nil || b.Err() != nil || ok && f.Type != wire.FrameError {
			return 0, 0, errors.New("the server is not a kvd node")
		} else if !ok {
			continue // a heartbeat
		}
		e := wire.DecodeError(f.Body)
		if id := OfRefusal(e); id != 0 {
			_, number, _ := strings.Cut(e.Message, nodeMark)
			_, _ = fmt.Sscan(number, &node)
			return id, node, nil
		}
		return 0, 0, e
	}
}
