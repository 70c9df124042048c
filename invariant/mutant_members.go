package invariant

// HealthyEarly lets a new member be healthy before it has its replicas and votes.
const HealthyEarly Mutant = "HealthyEarly"

// EmptyReplicaAnswers serves local reads from a replica that has not received its first snapshot.
const EmptyReplicaAnswers Mutant = "EmptyReplicaAnswers"

// FourthMemberEmpty keeps three voters in a cluster of four etcd members.
const FourthMemberEmpty Mutant = "FourthMemberEmpty"
