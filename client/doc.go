// Package client is the Go client for kvd, a partitioned, replicated, transactional key-value
// database.
//
//	c, err := client.Open(ctx, "h1:7400,h2:7400,h3:7400")
//	_, err = c.Put(ctx, []byte("k"), []byte("v"))
//	_, err = c.Put(ctx, []byte("session"), []byte("v"), client.WithTTL(time.Hour)) // expires
//	p, err := c.Get(ctx, []byte("k"))
//	for p, err := range c.Scan(ctx, client.Prefix([]byte("a/"))) { ... }
//	for e, err := range c.List(ctx, []byte("a/"), []byte("/")) { ... } // one level
//	for v, err := range c.History(ctx, []byte("k")) { ... }
//	_, err = c.Update(ctx, func(ctx context.Context, tx *client.Tx) error { ... })
//	err = c.View(ctx, func(ctx context.Context, s *client.Snapshot) error { ... })
//	for e, err := range c.Watch(ctx, client.Prefix([]byte("a/"))) { ... }
//
// # Concepts
//
// A keyspace is a named set of keys. A Client works in one keyspace, and [Client.In] selects
// another. Each keyspace is divided into partitions, and each partition is replicated on several
// nodes, one of which is its leader. The core is the replicated group that stores the cluster's
// metadata. Its leader runs the timestamp oracle, which gives every commit a [Timestamp]. That
// timestamp is also the version of the values that the commit writes.
//
// Transactions are optimistic and strictly serializable. [Client.Update] buffers writes in the
// client, validates the reads at commit time, and runs the function again after a conflict. A
// transaction that spans several partitions is decided by one of them, its anchor partition.
//
// A program with its own retry loop calls [Client.Begin] once, and [Tx.Again] for each retry. Slow
// transactions need [WithProtection]. docs/build/layers.md shows both, and the module versions that
// importing this package raises.
//
// # Groups, elections and locks
//
// Cooperating processes can discover each other in a [Group], elect a leader, or share a [Lock]:
//
//	m, err := c.Group("workers").Join(ctx, client.Member{Name: "w1"}, 10*time.Second)
//	lead, err := c.Group("workers").Elect(ctx, m)
//	err = c.TakeFence(ctx, []byte("fence"), lead)     // shuts out all earlier leaders
//	err = tx.FenceOwner(ctx, []byte("fence"), lead)   // in an Update: commits only if it still leads
//
// These features are built on leases. Their state is stored in a system keyspace
// (kv.KeyspaceLeases) that is created on first use.
//
// # Guarantees
//
//   - A call returns when its context ends, or after 10 seconds if the context has no deadline.
//     Elect, Lock and Watch have no such default. In a transaction, it applies to each request.
//     Update retries conflicts without a limit, but waits out an outage only until a deadline that
//     its context sets.
//   - A transaction reads one consistent state. Its writes are applied atomically and exactly once,
//     or not at all, across any partitions and keyspaces.
//   - A single write is a transaction of its own and is executed at most once, even if messages are
//     lost. If its outcome cannot be determined in time, the error is an *AmbiguousError, whose ID
//     or Token can be used to query the outcome later.
//   - The versions that a Snapshot, View, transaction or scan reads are protected from garbage
//     collection while it is open, for at most a day.
//   - Returned keys and values belong to the caller, who may also reuse any argument as soon as a
//     call has returned. That includes calls that return an iterator, a condition or an option.
//   - A Membership, Leadership or Lock has a Context that is canceled before the cluster passes it
//     to another process, unless its lease is ended forcibly by RevokeLease or by a Join with the
//     same name.
//   - A Client is safe for concurrent use. Close stops its goroutines. Only a lookup of a host
//     name, which all clients of the process share, can go on for up to two minutes.
//
// # Implementation
//
// The client has three layers:
//
//	client           the API: user keys, options, typed errors, transaction retries
//	internal/router    I/O: connections, batching, deadlines, scans across partitions
//	internal/router/routing   deterministic decisions: routing, resending, transaction IDs
//
// A transaction flows through them as follows:
//
//	Get, Scan ──► overlay (buffered writes) ──► read set (cache) ──► view (one state) ──► nodes
//	Put, Add, Delete ──► overlay
//	Commit ──► plan (overlay + read set) ──► session divides it by partition ──► anchor's leader
//	Update ──► after a conflict, runs again from the first read and keeps its age
package client
