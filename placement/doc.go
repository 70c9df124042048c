// Package placement decides on which nodes the replicas and leaders of partitions belong.
//
//   - Choose picks the best additional nodes for one partition.
//   - Place assigns the partitions of a new keyspace to nodes.
//   - Plan takes a view of the cluster and returns operators. Each is one step, with its reason.
//     It also describes the leaders that are badly placed.
//   - Exposure computes which failures a cluster would survive.
//
// # Failure domains
//
// A node's locality, such as "region=x,zone=y", is a list of tiers, coarsest first. Two nodes with
// equal localities are in the same failure domain. A node without a locality is a domain of its
// own.
//
// Choose prefers domains that hold no replica of the partition. It then spreads over the coarser
// tiers, then prefers the least loaded node, and finally the lowest ID. Place and Plan apply one
// more criterion first: no domain of any tier gets a majority of a partition's voters, unless that
// is unavoidable (domains.go).
//
// The first replica of a new partition is its preferred initial leader (see PreferredLeader). Place
// varies that node, so that the leaders of a new keyspace are spread from the start.
//
// # Planning
//
// Plan is stateless. It gives each partition at most one step, and checks these conditions in
// order:
//
//	file        condition                      step
//	repair.go   a learner exists               promote it if a voter is missing or leaving,
//	                                           otherwise remove it
//	            too few healthy voters         replace a lost voter, or add one (target.go); if no
//	                                           node is free, first remove a damaged replica
//	            too many voters                remove a lost one, a leaving one, or the one that
//	                                           adds least to the spread over domains
//	leaders.go  leader on a draining node      move the leader
//	regions.go  leader far from a majority,    move the leader; the later steps then keep it
//	            or outside the preferred       among such voters (distance.go, prefer.go)
//	            region
//	split.go    partition too large            split it
//	colocate.go leader on an overloaded node   move it to a node with clearly less load
//	shed.go     its work is above the mean     move it to a node with less work (work.go)
//	colocate.go leader far from the oracle     move it to the oracle's node or to the clients'
//	            or from its clients            region, while there is spare CPU
//	split.go    hot, node still overloaded     split it, if another node has spare CPU
//	moves.go    replica on a leaving node      replace it (*)
//	            disk nearly full               replace a replica (*)
//	            replicas share a domain        replace one, if another domain is free (*)
//	shed.go     leader moves do not help       move a replica, or else split a partition (*)
//	balance.go  replicas unevenly spread       move one from the heaviest node to the lightest (*)
//	leaders.go  leaders unevenly spread        move a leader
//	split.go    partition is hot               sample its requests for skew
//
// The steps marked (*) are planned only while no repair is running.
//
// # Invariants
//
//   - The output depends only on the arguments, not on clocks, randomness or map iteration order.
//   - No operator removes a healthy voter while another replica of the partition is unhealthy.
//   - No operator is planned for a partition that has no leader or already has an operator.
//   - No leader moves to a node that recently failed to take over.
//   - Only a repair or a leaving node can reduce the spread of a partition's replicas over failure
//     domains, and only if there is no alternative.
//
// The package sends no messages and keeps no state. Package core executes, retries and abandons the
// operators.
package placement
