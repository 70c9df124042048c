// Package placement says where partitions live, and where they should.
//
//	Choose   nodes that a partition does not have yet ──► the best n of them
//	Place    a new keyspace's partitions ──► their nodes, first leaders rotated
//	Plan     view of the cluster ──► operators: one step each, with its reason
//
// Domains. A node's locality ("region=x,zone=y") is a list of tiers, the coarsest first. Two
// nodes whose whole localities are equal are in one failure domain; a node without locality is
// a domain of its own. Choose first takes domains that hold no replica of the partition, then
// spreads over the coarser tiers, then takes the least loaded, then the lowest id. Place
// and Plan put one criterion before these: no domain of any tier gets a majority of a partition's
// voters, unless that cannot be avoided (domains.go). Exposure tells which losses a cluster survives.
//
// The preferred first leader of a new partition is its first replica (see PreferredLeader):
// Place rotates it, so that the leaders of a new keyspace are spread from the start.
//
// Plan is stateless. It gives a partition one step at a time, in this order:
//
//	repair.go    a learner                    ──► promote it if a voter is missing or leaving, else Remove it
//	             too few sound voters         ──► Replace an unsound one, or else Add, on the best node (target.go);
//	                                              if there is none and a replica is damaged: Remove that one first
//	             a voter too many             ──► Remove an unsound one, a leaving one, or the one that spreads least
//	leaders.go   a leader on a draining node  ──► MoveLeader
//	split.go     too many bytes               ──► Split
//	gather.go    a leader on a busy node      ──► MoveLeader, if another node has clearly less to do
//	             a leader that waits for the  ──► MoveLeader, to the oracle's node, or to the region of its clients,
//	             oracle or is far from clients    as long as there is room
//	split.go     hot, on a node still busy    ──► Split, if another node has room
//	moves.go     a replica on a leaving node  ──► Replace; this and the next three only while no repair runs
//	             a disk that is nearly full   ──► Replace
//	             replicas share a domain      ──► Replace, if another one is free
//	balance.go   replicas spread unevenly     ──► Replace, from the heaviest node to the lightest
//	leaders.go   leaders spread unevenly      ──► MoveLeader
//	split.go     hot                          ──► Sample
//
// Invariants:
//   - The output depends on the arguments only: no clock, no randomness, no map order.
//   - No operator removes a sound voter while another replica of the partition is unsound, and
//     none is made for a partition that has no leader or for which one is under way.
//   - No leader moves to a node that could not take over a moment ago.
//   - Only a repair or a leaving node brings a partition's replicas closer together, if there is no other way.
//
// The package starts nothing, sends nothing, and remembers nothing: to
// order, repeat and give up operators is the business of package core.
package placement
