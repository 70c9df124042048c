package client

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Hooks are callbacks for observing a client, for example for tracing or metrics. All are optional.
// They are called synchronously, and must not block or call the client.
type Hooks struct {
	// Call is called before every read, write, batch, view, transaction and attempt, including
	// those that fail without sending a request. It returns the context to use for the operation,
	// and an optional function that is called once at the end with the error that the caller gets.
	// TxStart, TxRetry and TxEnd are called between the two.
	Call func(ctx context.Context, info CallInfo) (_ context.Context, end func(error))
	// TxStart is called before every transaction begins, and before every single write is first
	// sent. It returns the context for the rest of the operation.
	TxStart func(ctx context.Context, id TxID, tag string) context.Context
	// TxRetry is called before every wait for a retry. For a transaction, attempt is the number of
	// attempts so far. For a single write, it is the number of times the request was sent.
	TxRetry func(ctx context.Context, id TxID, attempt int, err error, wait time.Duration)
	// TxEnd is called at the end of every transaction and every single write. err is nil if it
	// committed.
	TxEnd func(ctx context.Context, c Commit, err error)
	// RPC is called for every request sent to a node, including retries, once its result is known.
	RPC func(ctx context.Context, info RPCInfo)
	// Traced reports whether RPC should receive a server-side timing breakdown for a request, which
	// adds a few bytes to the response. It gets the same context as RPC. If Traced is nil, the hook
	// requests no timing.
	Traced func(ctx context.Context) bool
	// Topology is called when the client fetches the partition map or learns of a new leader.
	Topology func(TopologyEvent)
}

// CallInfo describes one call of a method of Client, Tx or Snapshot.
type CallInfo struct {
	// Method is get, get_many, scan, count, estimate_size, list, history, expires_at, put, delete,
	// delete_in_batches, compare_and_set, add, renew, batch, view or transaction. Within a transaction,
	// it is also attempt for each run of Update's function, timestamp for Tx.Timestamp, or commit for
	// Tx.Commit.
	Method   string
	Keyspace string
	Key      string // the key of a single-key call, or the start of a range
	Size     int    // number of keys in a get_many, or operations in a batch
	Attempt  int    // attempt number, starting at 1
	// Within is set for calls on a transaction from Begin, whose own contexts do not derive from
	// the transaction's. It is the context that the hooks returned for that transaction.
	Within context.Context
}

// ErrRolledBack is the error that hooks receive for a transaction ended by Rollback or Again. No
// method returns it.
const ErrRolledBack = errRolledBack

// hookedCall is the function that Hooks.Call returned for the end of a call. It may be nil.
type hookedCall func(error)

// begin invokes the Call hook. The key is copied only if there is a hook, so that the caller's key
// does not escape to the heap.
func (h *Hooks) begin(ctx context.Context, info CallInfo, key []byte) (context.Context, hookedCall) {
	if h.Call == nil {
		return ctx, nil
	}
	info.Key = string(key)
	return h.Call(ctx, info)
}

// end reports the end of the call. It takes a pointer so that it can be deferred.
func (c hookedCall) end(err *error) {
	if c != nil {
		c(*err)
	}
}

// RPCInfo describes one request from the client to a node. In a Trace and in Participants, it can
// also describe a request from a commit's coordinator (the leader of the anchor partition) to
// another partition of the commit.
type RPCInfo struct {
	// Method is read, scan, draw (a timestamp request), commit, outcome or prepare. Node is an
	// address.
	Method, Node string
	Role         Role
	Partition    uint64
	Start        time.Time
	// Elapsed is the request's duration. For a participant of a commit, it ends when the
	// participant's reply reached the coordinator.
	Elapsed time.Duration
	// Staged is set for a participant of a parallel commit. It is the time from when the
	// coordinator had the commit timestamp until it knew that the participant's part was durable.
	// The participant with the longest time finished last.
	Staged    time.Duration
	Bytes     int       // response size; for a participant, size of the keys and values sent
	Timestamp Timestamp // read or commit timestamp in the response, or 0
	Spent     Spent     // set for traced requests (WithTrace, Hooks.Traced)
	// Participants lists the other partitions of a cross-partition commit. In a Trace, they are
	// separate spans instead.
	Participants []RPCInfo
	// Err is the request's error. For a participant of a failed commit, it is the commit's error if
	// the participant caused it, nil if the participant had acknowledged, and otherwise an error
	// saying that it had not responded.
	Err error
}

// Told reports whether the request succeeded, or failed with an error that includes server-side
// timing.
func (i *RPCInfo) Told() bool { return i.Err == nil || kv.AsError(i.Err).Timing != nil }

// Spent is a node's breakdown of the time spent on a request: LockWait, Draw (obtaining a
// timestamp), Consensus and Storage. The rest of Elapsed was spent in the network and in queues.
type Spent = kv.Spent

// Role is the role in which a node handled a request.
type Role string

// These are the roles of a node in a request.
const (
	RoleReader      Role = "reader"
	RoleAnchor      Role = "anchor" // decides the outcome of the commit
	RoleParticipant Role = "participant"
)

func rpcInfo(i router.RPC) RPCInfo {
	info := RPCInfo{
		Method: i.Method, Node: i.Node, Role: RoleReader, Partition: uint64(i.Partition),
		Start: i.Start, Elapsed: i.Elapsed, Bytes: i.Bytes, Timestamp: i.Timestamp, Spent: i.Spent, Err: i.Err,
	}
	if i.Method == "commit" || i.Method == "outcome" {
		info.Role = RoleAnchor
	}
	for k := range i.Others {
		p := &i.Others[k]
		info.Participants = append(info.Participants, RPCInfo{
			Method:    "prepare",
			Node:      p.Node,
			Role:      RoleParticipant,
			Partition: uint64(p.Partition),
			Start:     i.Start,
			Elapsed:   p.Elapsed,
			Staged:    p.Staged,
			Bytes:     p.Bytes,
			Timestamp: i.Timestamp,
			Spent:     p.Spent,
			Err:       p.Err,
		})
	}
	return info
}

// Trace records the requests of a transaction (see WithTrace).
type Trace struct {
	// Spans lists every request sent, including retries, in order of completion. A commit is
	// followed by its participants if it succeeded, or if it failed with information about them.
	Spans    []RPCInfo
	Attempts int
}

func (t *Trace) add(i RPCInfo) {
	participants := i.Participants
	i.Participants = nil
	t.Spans = append(t.Spans, i)
	if i.Told() {
		t.Spans = append(t.Spans, participants...)
	}
}

// TopologyEvent describes an update of the client's routing information. Kind is "map" when a whole
// partition map was fetched, or "leader" when a partition's leader moved from the address From to
// the address To.
type TopologyEvent struct {
	Kind      string
	Partition uint64 // 0 means all partitions
	From, To  string // HOST:PORT
}

// configure installs the hooks in a router configuration.
func (h Hooks) configure(c *router.Config) {
	if h.RPC != nil {
		c.OnRPC = func(ctx context.Context, i router.RPC) {
			h.RPC(ctx, rpcInfo(i))
		}
	}
	c.Traced = h.Traced
	if h.Topology != nil {
		c.OnTopology = func(n router.Change) {
			h.Topology(TopologyEvent{Kind: n.Kind, Partition: uint64(n.Partition), From: n.From, To: n.To})
		}
	}
}
