package sim

import "time"

// crossing returns a scenario of cross-partition transactions, with leader changes and lost
// responses.
func crossing(name, about string, mix ...Share) *Scenario {
	c := transactions()
	c.Name = name
	c.About = about
	c.Partitions = 3
	c.Duration = 30 * time.Second
	c.Load.Mix = mix
	c.Load.Cross = crossShare
	c.Load.Keys = 5
	c.Process.CrashAll = 20 * time.Second
	c.Links.Cut = 4 * time.Second
	return c
}

// crossings returns the basic scenarios of cross-partition transactions.
func crossings() []*Scenario {
	all := crossing("crossing", "all transactional workloads, under random faults",
		Share{"append", 4}, Share{"transfer", 3}, Share{"skew", 2}, Share{"predicate", 2}, Share{"fork", 2},
		Share{"cycle", 2}, Share{"handover", 2}, Share{"twins", 3}, Share{"register", 1}, Share{"scan", 1})
	all.LoopsMax = 3
	all.Process.Stall = 8 * time.Second
	all.Process.WallJump = 5 * time.Second
	all.Process.LoopStall = 6 * time.Second
	all.Links.Cut = 1500 * time.Millisecond
	all.Links.Slow = 5 * time.Second
	cycles := crossing("cycles", "transactions that reorder a circular linked list of keys, which must stay intact", Share{"cycle", 1})
	// Each client reads a whole ring, so more clients would make the linearizability search slow.
	cycles.Load.Clients = 10
	return []*Scenario{
		all,
		crossing("lists", "transactions that read and append to lists", Share{"append", 1}),
		crossing("transfers", "bank transfers across partitions, with snapshot reads of all accounts", Share{"transfer", 1}),
		crossing("skews", "transactions that provoke write skew on keys and spans",
			Share{"skew", 1}, Share{"predicate", 1}),
		crossing("forks", "writes of different keys, which all readers must see in the same order", Share{"fork", 1}),
		cycles,
		crossing("handovers", "clients that notify each other of their writes out of band", Share{"handover", 1}),
		crossing("outcomes", "commits whose responses are sometimes lost", Share{"twins", 1}),
	}
}
