// Package console serves the web console on a node's admin port. The console is read-only, and
// queries the cluster only while someone is viewing it.
//
//	browser ─► http.go ─► cache.go ─► survey.go ─► peers.go ─► each node's service.go, the core's leader
//	 page/     access.go  shared by   queries all nodes concurrently,
//	                      all viewers for at most one second
//
// overview.go converts a survey into the page's data, using health.go, partitions.go, watchers.go,
// hotkeys.go and activity.go. trend.go merges the charts. heatmap.go builds the heat map from the keys
// that the nodes sampled (samples.go), grouped into rows by heatrows.go. data.go guards stored data,
// which browser.go and coordination.go read. keys.go formats keys, and redact.go removes them.
//
// Invariants:
//   - The console works when the core has no leader. The partition map then comes from a replica of
//     the core, and each node reports the partitions that it leads.
//   - The cluster is shown as healthy only if the core's leader and all nodes responded and none
//     reported a problem.
//   - A figure that is not known now is marked, and rates count only successful requests.
//   - The load on the nodes does not grow with the number of viewers. Only the key browser reads
//     for one viewer, and its concurrent reads are limited.
//   - Keys, values and the names of locks are shown only to the viewers that Options.DataAccess
//     selects. The names of users are shown only to those, and to admins who have logged in.
//   - The fragment of the page's URL holds all that the viewer has chosen (page/place.js).
//   - The page renders all received data as text nodes (page/dom.js), and its content security
//     policy forbids parsing strings as markup.
package console
