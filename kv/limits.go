package kv

import "time"

// Limits that apply to every cluster. A request that exceeds one fails with Kind Limit.
const (
	KeyBytesMax          = 8 << 10  // length of a user key
	ValueBytesMax        = 8 << 20  // length of a value
	CommitBytesMax       = 64 << 20 // total size of the keys and values of one commit
	CommitKeysMax        = 100_000  // reads plus writes of one commit
	ScanPageBytesMax     = 4 << 20  // total size of the keys and values in one scan response
	ScanPageKeysMax      = 100_000  // keys in one scan response
	GetManyKeysMax       = 10_000   // keys of one GetMany in one partition
	HashPartitionsMax    = 4096     // buckets of a hash keyspace
	KeyspaceNameBytesMax = 128      // length of a keyspace name
	TransactionDepthMax  = 16       // nesting depth of a Transaction in a revisioned keyspace
	TransactionsMax      = 1000     // transactions in one TransactionsAnswer
	TransactionsBytesMax = 4 << 20  // total size of the lock keys in one TransactionsAnswer
	// RequestTimeoutDefault is the timeout of a request that does not specify one.
	RequestTimeoutDefault = 10 * time.Second
	// ChangesWaitMax is the maximum Changes.Wait. A response can be delayed by that long.
	ChangesWaitMax = 10 * time.Minute
	// OutcomeHorizon is how long the outcome of a commit can be queried (rule I2: outcomes outlive
	// the transaction record).
	OutcomeHorizon = 10 * time.Minute
	// RetentionMin is the shortest allowed retention. A commit's outcome is stored in the version
	// of its anchor key (rule I9), so versions must be kept for at least OutcomeHorizon.
	RetentionMin = OutcomeHorizon
	// RetentionMax is the longest allowed retention.
	RetentionMax = 10 * 365 * 24 * time.Hour
)

// CheckRetention returns an Invalid error unless d is between RetentionMin and RetentionMax, or is
// 0, which selects the nodes' default.
func CheckRetention(d time.Duration) *Error {
	switch {
	case d < 0 || d != 0 && d < RetentionMin:
		return Errorf(Invalid, "a retention of %v is too short: the minimum is %v, the time for which commit outcomes can be queried; use 0 for the nodes' default", d, RetentionMin)
	case d > RetentionMax:
		return Errorf(Invalid, "a retention of %v is too long: the maximum is %v", d, RetentionMax)
	}
	return nil
}

// AddressDefault is the default address at which a node listens and to which kvcli connects.
const AddressDefault = "127.0.0.1:7411"

// MemoryLimit is the Error.What of an error from a node's memory budget. The Kind is Unavailable if
// the request will fit once other requests have finished, and Limit if it can never fit.
const MemoryLimit = "memory budget"

// WaitersLimit is the Error.What of a commit that was refused because too many others wait for one of its
// keys. The Kind is Unavailable, and RetryAfter is set, but the node has room for other keys.
const WaitersLimit = "waiters for one key"
