// Package client is kvd's Go API.
//
//	c, err := client.Open(ctx, "h1:7400,h2:7400,h3:7400")
//	_, err = c.Put(ctx, []byte("k"), []byte("v"))
//	_, err = c.Put(ctx, []byte("session"), []byte("v"), client.WithTTL(time.Hour)) // goes by itself
//	p, err := c.Get(ctx, []byte("k"))
//	for p, err := range c.Scan(ctx, client.Prefix([]byte("a/"))) { ... }
//	_, err = c.Update(ctx, func(ctx context.Context, tx *client.Tx) error { ... })
//	err = c.View(ctx, func(ctx context.Context, s *client.Snapshot) error { ... })
//	for e, err := range c.Watch(ctx, client.Prefix([]byte("a/"))) { ... }
//
// A transaction in this process:
//
//	Get, Scan ──► overlay (a btree of its own writes) ──► what was read before ──► view ──► the nodes
//	Put, Add, Delete ──► overlay                                    │    (one state, as of the
//	                        │                                       ▼     first read or later)
//	Commit ──► plan: writes ┴ keys and ranges read, the anchor ahead, a written key whose leader draws
//	           for free ──► session parts it by partition ──► the leader of the anchor's partition
//	Update ──► again, from the first read, with the same age, if that was overtaken
//
// Processes that work together find each other in a Group, elect a leader or take turns at a Lock:
//
//	m, err := c.Group("workers").Join(ctx, client.Member{Name: "w1"}, 10*time.Second)
//	lead, err := c.Group("workers").Elect(ctx, m)
//	err = c.TakeFence(ctx, []byte("fence"), lead)     // shuts out all earlier leaders
//	err = tx.FenceOwner(ctx, []byte("fence"), lead)   // in an Update: commits only if it still leads
//
// All of that stands on leases, and lives in a revisioned keyspace that the first use makes (kv.KeyspaceLeases).
//
// Layers, outermost first:
//
//	client           the API: user keys, options, typed errors
//	client/router    the world: connections, batching, deadlines, scans over partitions
//	client/session   the decisions: where to, again or not, under which name (pure)
//
// Promises:
//   - Every call ends: at its context's end, or after 10 seconds if that has no deadline.
//   - A transaction's reads are one state, and its writes happen at one time and once, or not at
//     all, over any keys of any partitions and keyspaces. Update ends at its context's end only,
//     or after WithMaxAttempts.
//   - Each single write is one transaction and is executed once at most, whatever is lost on the
//     way. If the outcome cannot be had in time, the error is an *AmbiguousError, whose ID
//     and Token ask for the outcome later.
//   - What a Snapshot, a View, a transaction or a scan reads is kept while it is open, for a day at most.
//   - Keys and values that come back belong to the caller.
//   - What stands on a lease (a Membership, a Leadership, a Lock) has a Context that ends before the cluster gives it to another,
//     unless somebody ends the lease by force: RevokeLease, or a Join with the same name.
//     Elect, Lock and Watch end at their context's end only.
//   - One Client serves any number of goroutines. Close leaves none behind.
//
// The package decides nothing about where keys live or when a request is sent again; see the
// layers below. It decides when a transaction runs again.
package client
