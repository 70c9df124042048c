package kv

import (
	"cmp"
	"slices"
)

// ClientUsage is what one client has done in one keyspace. The totals begin when a node starts, or first
// sees the client after a day without it.
type ClientUsage struct {
	User    string
	Address string // without a port; set only if there is no user
	// Keyspace is empty for work outside keyspaces, and for connections other than those of etcd ports.
	Keyspace string

	Requests, Errors        int64
	Limited                 int64 // requests and connections that a Restriction delayed or refused
	ReadBytes, WrittenBytes int64 // of keys and values
	Connections             int64 // open now
	// The rates cover the last five to ten seconds.
	RequestsPerSecond, BytesPerSecond float64
}

// Add adds the figures of other to u.
func (u *ClientUsage) Add(other *ClientUsage) {
	u.Requests += other.Requests
	u.Errors += other.Errors
	u.Limited += other.Limited
	u.ReadBytes += other.ReadBytes
	u.WrittenBytes += other.WrittenBytes
	u.Connections += other.Connections
	u.RequestsPerSecond += other.RequestsPerSecond
	u.BytesPerSecond += other.BytesPerSecond
}

// BusiestClients adds up the clients that the nodes report. Those with the most recent requests come
// first, and then those with the most connections.
func BusiestClients(nodes ...*NodeStatus) (all []ClientUsage) {
	index := map[ClientUsage]int{}
	for _, n := range nodes {
		for _, u := range n.Clients {
			name := ClientUsage{User: u.User, Address: u.Address, Keyspace: u.Keyspace}
			if _, ok := index[name]; !ok {
				index[name] = len(all)
				all = append(all, name)
			}
			all[index[name]].Add(&u)
		}
	}
	slices.SortFunc(all, func(a, b ClientUsage) int {
		return cmp.Or(
			cmp.Compare(b.RequestsPerSecond, a.RequestsPerSecond), cmp.Compare(b.Connections, a.Connections),
			cmp.Compare(b.Requests, a.Requests),
			cmp.Compare(a.User, b.User), cmp.Compare(a.Address, b.Address), cmp.Compare(a.Keyspace, b.Keyspace))
	})
	return all
}
