package host

import (
	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/internal/host/link"
)

// Store is the content of the file DATA/store: the identity of a node (StoreID, Nonce, Cluster,
// Node and Incarnation), the nodes that it knows, and the minimum version that a program must
// support to open the directory.
type Store = datadir.Store

const (
	// StoreFormat is the newest format of a data directory that this program supports.
	StoreFormat = datadir.StoreFormat
	// PeerProtocol is the newest version of the protocol between nodes that this program supports.
	PeerProtocol = link.Protocol
	// PeerMessageBytesMax is the maximum size of a gRPC message or of a message between nodes. It
	// fits the largest commit in one Raft message, with some headroom.
	PeerMessageBytesMax = link.MessageBytesMax
)
