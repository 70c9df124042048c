package kv

// Restriction holds the limits of either a user or a keyspace. Each node enforces them separately, and 0
// means no limit. The limits of a keyspace apply to all callers at its etcd ports together.
type Restriction struct {
	User     string
	Keyspace KeyspaceID

	Requests, Bytes int64 // per second
	Connections     int64
	Protected       bool // the keyspace cannot be dropped
}

// InternalKeyspaceRule is the Error.What of a drop that fails only because the keyspace is internal
// (Keyspace.Own). A RestrictionChange that sets Protected to false allows the drop.
const InternalKeyspaceRule = "the protection of internal keyspaces"

// RestrictionChange changes the Restriction of either a user or a keyspace. A nil field stays as it is.
type RestrictionChange struct {
	User, Keyspace string

	Requests, Bytes, Connections *int64
	Protected                    *bool
}

// Restriction returns the restriction of a user if keyspace is 0, or of a keyspace if user is empty. It
// is the zero value if there is none.
func (p *Policy) Restriction(user string, keyspace KeyspaceID) Restriction {
	for _, r := range p.Restrictions {
		if r.User == user && r.Keyspace == keyspace {
			return r
		}
	}
	return Restriction{}
}
