// Package console is the web page on a node's admin port. It only reads, and only while somebody looks.
//
//	browser ─► http.go ─► cache.go ─► survey.go ─► peers.go ─► service.go of each node, and the core's leader
//	 page/     access.go  one survey  asks all at once,
//	                      serves all  for a second at most
//
// From a survey, overview.go makes what the page shows, with health.go, partitions.go and activity.go. heatmap.go draws the keys that
// the nodes have sampled (samples.go) in the rows that heatrows.go chooses. keys.go prints keys.
//
// Invariants:
//   - Nothing needs a leader of the core. Without one the map comes from a replica of the core, and each node says what it leads.
//   - The cluster is called healthy only if the core's leader and all nodes have answered, and none has a complaint.
//   - What nodes are asked does not grow with the number of viewers.
//   - The page makes text nodes of all that it is told (page/dom.js), and its content policy forbids parsing strings as markup.
package console
