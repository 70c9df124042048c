package identity

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/proto/wire"
)

// Protocol is the ALPN name of an encrypted pipe connection that starts with the node's greeting.
const Protocol = "kvd-id"

const (
	frameCluster wire.FrameType = 8
	idBytes                     = 8
)

// Greeting returns the batch with which a node reports its cluster. Released clients ignore it on a
// plaintext connection, as a reply to no request.
func Greeting(cluster uint64) []byte {
	b := binary.BigEndian.AppendUint32(wire.AppendHead(nil, 0), 2+idBytes)
	return binary.BigEndian.AppendUint64(append(b, byte(frameCluster), 0), cluster)
}

// OfGreeting returns the cluster ID in a node's first batch, or 0 if the node is too old to send it. It
// returns an error if the node has refused the connection.
func OfGreeting(batch []byte) (uint64, error) {
	b, bad := wire.OpenBatch(batch)
	if bad != nil {
		return 0, bad
	}
	switch f, _ := b.Next(); {
	case f.Type == wire.FrameError:
		return 0, wire.DecodeError(f.Body)
	case f.Type == frameCluster && len(f.Body) >= idBytes:
		return binary.BigEndian.Uint64(f.Body), nil
	}
	return 0, nil
}
