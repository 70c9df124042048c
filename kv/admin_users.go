package kv

// Limits on users, grants and tokens. Every node keeps all of them in memory.
const (
	UsersMax            = 4096
	UserNameBytesMax    = 64     // the limit of a certificate's common name
	GrantsMax           = 16_384 // total over all users
	GrantPrefixBytesMax = 1024
	TokensMax           = 16 // per user
)

// QuotaLimit is the Error.What of a DiskFull error for a keyspace that has reached its quota.
// Retrying at another node does not help.
const QuotaLimit = "bytes of the keyspace"

// PolicyRequest requests the access policy and the quotas. If User, Quota, Compaction, EtcdAuth or
// Restrict is set, that change is applied first.
type PolicyRequest struct {
	User       *UserChange
	Quota      *SetQuota
	Compaction *SetAutoCompaction
	EtcdAuth   *EtcdAuthChange
	// Known is the serial number of the caller's copy of the policy. If the policy has not changed
	// since, the response omits it.
	Known uint64
	// Enforce, if set, addresses the request to the receiving node instead of the core. The node
	// sends an empty response once it enforces a policy with at least this serial number.
	Enforce uint64
	// Former, if set, requests the grants, the quota and the etcd users that the last dropped
	// keyspace of this name had, less the grants that have been revoked since. The response lists
	// only that keyspace, or none if the core does not remember one.
	Former string
	// Local requests the possibly outdated policy of this node's replica of the core, and nothing
	// else. Only the node itself can set it.
	Local bool

	Restrict *RestrictionChange
}

// UserAction selects the operation of a UserChange. The numbers are stored and must not change.
type UserAction uint8

// The operations on a user.
const (
	UserAdd         UserAction = 1
	UserDrop        UserAction = 2
	UserGrant       UserAction = 3
	UserRevoke      UserAction = 4
	UserAddToken    UserAction = 5
	UserRevokeToken UserAction = 6
)

// UserChange adds, drops or modifies one user.
type UserChange struct {
	Action UserAction
	Name   string
	// Verb, Keyspace and Prefix describe the grant for UserGrant and UserRevoke.
	Verb     Verb
	Keyspace string
	Prefix   []byte // nil covers the whole keyspace; any other empty prefix is refused

	Token TokenHash // for UserAddToken
	// UserRevokeToken takes either TokenID or AllTokens.
	TokenID   string
	AllTokens bool
}

// CheckUserChange refuses a change that an unset variable may have widened.
func CheckUserChange(c *UserChange) *Error {
	switch {
	case c.Prefix != nil && len(c.Prefix) == 0:
		return Errorf(Invalid, "the prefix of the grant is empty: leave it out, or in Go pass nil, for the whole keyspace")
	case c.Action == UserRevokeToken && c.TokenID == "" && !c.AllTokens:
		return Errorf(Invalid, "the token ID is empty: give the ID of one of the user's tokens, or revoke all with "+
			"RevokeAllTokens, all_tokens or the all-tokens of a current kvcli")
	case c.AllTokens && (c.TokenID != "" || c.Action != UserRevokeToken):
		return Errorf(Invalid, "only a revocation without a token ID can apply to all tokens")
	}
	return nil
}

// SetQuota limits the size of a keyspace.
type SetQuota struct {
	Keyspace string
	BytesMax int64 // 0 removes the limit
}

// Quota is the size limit of a keyspace and its current usage.
type Quota struct {
	Keyspace KeyspaceID
	BytesMax int64
	// Bytes is the estimated size of all keys and values, including old versions. Data is counted
	// once, regardless of the number of replicas.
	Bytes int64
	// Partition is the partition of a revisioned keyspace, and 0 for other keyspaces. It attributes
	// requests without a key to the keyspace.
	Partition PartitionID
}

// Full reports whether the keyspace has reached its quota and rejects further writes.
func (q Quota) Full() bool { return q.Bytes >= q.BytesMax }

// PolicyAnswer is the response to a PolicyRequest.
type PolicyAnswer struct {
	Policy      *Policy              // nil if PolicyRequest.Known is still current
	Quotas      []Quota              // ordered by keyspace
	Compactions []KeyspaceCompaction // ordered by keyspace
	// Behind lists the nodes that have not confirmed a change. If they are running, they enforce
	// the old policy until they reach the core.
	Behind []NodeID
}
