package kv

// Limits of users. Each node has them all in memory.
const (
	UsersMax            = 4096
	UserNameBytesMax    = 64     // as the common name of a certificate
	GrantsMax           = 16_384 // of all users together
	GrantPrefixBytesMax = 1024
	TokensMax           = 16 // of one user
)

// QuotaLimit is Error.What of the DiskFull for a keyspace that has reached its quota. Another node would refuse as well.
const QuotaLimit = "bytes of the keyspace"

// PolicyRequest asks for the policy and the quotas, after the change in User, Quota or Compaction if there is one.
type PolicyRequest struct {
	User       *UserChange
	Quota      *SetQuota
	Compaction *SetAutoCompaction
	// Known is the serial of a policy that the caller has. If nothing has changed since, the answer has none.
	Known uint64
	// Enforce, if set, makes it a question to the asked node: that answers, with nothing, once it goes by this serial or a higher one.
	Enforce uint64
}

// UserAction is what a UserChange does. Numbers are durable.
type UserAction uint8

// The actions.
const (
	UserAdd         UserAction = 1
	UserDrop        UserAction = 2
	UserGrant       UserAction = 3
	UserRevoke      UserAction = 4
	UserAddToken    UserAction = 5
	UserRevokeToken UserAction = 6
)

// UserChange changes one user.
type UserChange struct {
	Action UserAction
	Name   string
	// Of UserGrant and UserRevoke:
	Verb     Verb
	Keyspace string
	Prefix   []byte

	Token   TokenHash // UserAddToken
	TokenID string    // UserRevokeToken; "": all
}

// SetQuota bounds the bytes of a keyspace.
type SetQuota struct {
	Keyspace string
	BytesMax int64 // 0: no bound
}

// Quota is the bound of a keyspace, and how much of it is used.
type Quota struct {
	Keyspace KeyspaceID
	BytesMax int64
	Bytes    int64 // of keys and values, old versions included, counted once however many replicas there are; an estimate
	// Partition is that of a revisioned keyspace, else 0. It identifies the requests that have no key.
	Partition PartitionID
}

// Full reports whether the keyspace takes no more writes.
func (q Quota) Full() bool { return q.Bytes >= q.BytesMax }

// PolicyAnswer answers a PolicyRequest.
type PolicyAnswer struct {
	Policy      *Policy              // nil: the known one holds
	Quotas      []Quota              // by keyspace
	Compactions []KeyspaceCompaction // by keyspace
	// Behind, after a change, are the nodes that have not confirmed it. If they run, they go by the old policy until they reach the core.
	Behind []NodeID
}
