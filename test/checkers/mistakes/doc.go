// Package mistakes checks that no ordinary mistake of an operator loses data or sends it to the
// wrong cluster.
//
// A seed chooses kvd start or kvd etcd, one, three or five nodes, and rounds of actions. The actions
// run on real processes, beside a workload, merges and kvcli backup --follow. After each round, the
// operator undoes the mistakes as the manual says. These are findings:
//
//   - An acknowledged write is missing, a transaction is partly applied, or replicas differ.
//   - A write of kvd's client or of kvcli reaches another cluster.
//   - A backup or snapshot holds a state that never existed, or less than it promised. The end of
//     each restorable interval is restored, and a random point within it.
//   - The cluster does not serve and repair itself, or does not survive a failure once its new
//     members are healthy.
//   - A node crashes, answers from an empty replica, or discards a restored directory.
//   - An intact directory is refused, although nothing displaced, copied or removed its node.
//   - A rolled-back or foreign node makes a node of an intact quorum exit, or refuse to start.
//
// Before the rounds, some seeds grow the cluster from one node or an embedded store. The founder
// then returns on a copy from any stage, which may have been started alone (growth_test.go). After
// the rounds, some seeds restore a snapshot or run kvd recover, and boot the old and the new
// cluster's machines in different orders (disaster_test.go). -rounds=0 runs only these parts.
//
// A round destroys or rolls back only as many disks as the cluster is documented to survive. Any
// number of nodes may be down or on a wrong directory. limits_test.go has the only excuses for a
// loss, and a seed that needs one ends as skipped.
//
// A seed repeats its actions, but not their timing. Later rounds can differ if the timing decides
// how many nodes remain. To add an action, list it in the table "actions".
package mistakes
