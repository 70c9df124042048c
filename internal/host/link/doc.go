// Package link carries messages between nodes. A link is a TCP or TLS connection, without gRPC, that
// carries messages in one direction, so two nodes have two links between them. Each link has a second
// connection for heartbeats, its urgent lane. If the direct path fails, both go through a tunnel at
// another node, as package route decides.
//
// Peers owns the outgoing links. It keeps one link open to each node, reconnects with backoff, and
// queues messages in a bounded outbox per node. Receiver serves the incoming links. Package peering
// decides at which address a node is dialed.
//
// Delivery is best effort: a message is dropped if its link is down or its outbox is full. All
// messages delivered from a peer's older link precede those from its newer link, so a message from
// an earlier incarnation of a node never follows one from its current incarnation.
//
// The files:
//   - link.go, frames.go and handshake.go define the wire format and negotiate the protocol version.
//   - signals.go adds the pulses, queries and offers from which routes are chosen.
//   - peers.go, reconnect.go, session.go and outbox.go are the sending side; receiver.go is the
//     receiving side.
//   - routes.go drives the route table, and path.go opens connections on the routes that it chooses.
//   - measure.go reads the round trips and the lost packets of connections from the kernel.
//   - bulk.go splits large messages into parts, so that they do not delay heartbeats.
//   - duplicate.go refuses one of two processes that use the same node ID.
package link
