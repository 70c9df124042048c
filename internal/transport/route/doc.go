// Package route decides how a node reaches each of its peers: directly, or through one other node,
// the relay (docs/design/routes.md). It is deterministic. Package host opens the connections that it
// asks for, and package sim runs it on simulated ones.
//
//	node A                        relay C                     node B
//	  │ the link to B is silent     │                           │
//	  │──── Query{B} ──────────────►│ C hears B's pulses ◄──────│
//	  │◄─── offer{B} ───────────────│                           │
//	  │═════════════ a link inside a tunnel ═══════════════════►│
//	  │───────────── a direct probe, until it is steady ───────►│
//
// The only evidence for a route is the pulse, which the receiver of a link returns on the same
// connection. A missing response to a heartbeat would not show which of the two links between a pair
// has failed. Offers return on the query's connection for the same reason.
//
// The table also records which links lose packets. That moves leaders, but changes no route.
//
// Invariants:
//   - A route has at most one relay, and both of its legs are direct links.
//   - No tunnel is tried unless its relay has just heard the destination, so a dead node causes none.
//   - A route changes only if it is silent, or if a direct probe has been steady.
//   - Routes affect only liveness. A lease relies on the clocks at the two ends of a link (L2), and on
//     no property of the path between them.
package route
