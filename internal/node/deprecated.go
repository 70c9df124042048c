package node

import "github.com/kvd-db/kvd/kv"

// Call is the first release's name for RemoteRequest.
//
// Deprecated: Use RemoteRequest.
type Call = RemoteRequest

// CallDone is the first release's name for RemoteResponse.
//
// Deprecated: Use RemoteResponse.
type CallDone = RemoteResponse

// OwnRequest is the first release's name for InboundRequest.
//
// Deprecated: Use InboundRequest.
const OwnRequest = InboundRequest

// Lazy is the first release's name for Deferred.
//
// Deprecated: Use Deferred.
func (a *Apply) Lazy() bool { return a.Deferred() }

// Hear is the first release's name for Observe.
//
// Deprecated: Use Observe.
func (n *Node) Hear(now kv.Instant, t kv.Timestamp) { n.Observe(now, t) }

// Heard is the first release's name for Observed.
//
// Deprecated: Use Observed.
func (n *Node) Heard() kv.Timestamp { return n.Observed() }
