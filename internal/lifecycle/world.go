package lifecycle

import (
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// Task is one thread of control: a goroutine in the host, or a coroutine in the simulator. Other tasks
// of the process run only while this one is inside a method of Task, or inside a method that takes one.
//
// A stopped task's sleeps and calls fail at once, but it can still write to the directory. After a
// crash, those writes must fail too.
type Task interface {
	// Stopped reports whether the task must end.
	Stopped() bool
	// Sleep waits for d. It returns false if the task is stopped.
	Sleep(d time.Duration) bool
	// Wait is like Sleep, but also returns at the next Machine.Wake.
	Wait(d time.Duration) bool
	// Parallel runs each function as a task, and returns when all have ended. If one returns true, the
	// others are stopped. Stopping this task stops them all.
	Parallel(tasks ...func(Task) (stopOthers bool))

	// Resolve looks up the name in an address, and returns its IP addresses. It returns nil if the
	// address has no name or the name has no addresses.
	Resolve(address string) (ips []string)
	// Hello and Form call ServeHello and ServeForm of another process. Admin sends a request to its
	// node, which forwards what it cannot serve. An error does not mean that the call had no effect.
	Hello(Call, *peerpb.HelloRequest) (*peerpb.HelloReply, error)
	Form(Call, *peerpb.FormRequest) (*peerpb.FormReply, error)
	Admin(Call, *kv.AdminRequest) (*kv.AdminResponse, error)

	// UpdateStore applies change to the newest store, and returns once the result is durable. Only then
	// does Machine.Store return it. Updates do not overlap. change must use nothing of the Process.
	UpdateStore(change func(*Store)) error
	// SaveWitness returns once the state of Machine.Witness is durable.
	SaveWitness() error
}

// Call says where a call goes, and how long it may take.
type Call struct {
	Address string
	// IP, if set, is the one result of Task.Resolve to connect to. Otherwise any will do.
	IP string
	// Timeout excludes the first lookup of a name, so that a slow name server hides no node. For Hello
	// and Form, it also excludes the round trips to a process that is running.
	Timeout time.Duration
	// OwnCluster makes an Admin call fail with kv.Unavailable at a node of another cluster.
	OwnCluster bool
}

// Machine is the part of a process's surroundings that never makes it wait.
type Machine interface {
	// Now returns the time since the process started, on a monotonic clock.
	Now() time.Duration
	// RandomID returns a random nonzero number.
	RandomID() uint64
	// Wake ends every Task.Wait of this process. Those tasks run after the caller has yielded.
	Wake()
	// Fail ends the process with an error. The caller's task may still run to its end.
	Fail(error)

	// Store returns a shallow copy of the store as last persisted.
	Store() *Store
	// Witness calls use, which may change the state in memory.
	Witness(use func(*witness.State))

	// Confirmed reports whether an address has no name, or a name server has just confirmed the name.
	Confirmed(address string) bool
	// IsLocal reports whether an address denotes this process whatever a name server or a proxy does,
	// as the address on which it listens does.
	IsLocal(address string) bool
}

// Node is the replicated part of a process: its log, its engine, its event loops and its links. A
// Process calls OpenLog, OpenEngine, Start, Run and Stop in that order (rule 52), and may then begin
// again. If a step fails, it calls Stop next. It does not call Stop when its own task is stopped.
type Node interface {
	// OpenLog recovers or creates the log. All records below end are durable.
	OpenLog(Task) (end uint64, err error)
	// OpenEngine returns the result of node.Boot.Held. rolledBack says that the node is about to give
	// up all those replicas.
	OpenEngine(t Task, rolledBack bool) (held map[kv.PartitionID]kv.ReplicaID, err error)
	// Start creates the event loops, and opens links to id.Peers. outdated is for node.Boot. The caller
	// leaves id.Loop and id.Loops to the node.
	Start(t Task, id node.Identity, outdated map[kv.PartitionID]kv.ReplicaID) error
	// Run does the node's own background work until the task is stopped.
	Run(Task)
	// Stop closes whatever is open.
	Stop(Task) error

	// The remaining methods are called only between Start and Stop.

	// AskCore sends a request to the core's leader, through this node or a linked peer.
	AskCore(Task, *kv.AdminRequest) (*kv.AdminResponse, error)
	// CoreSilence returns the time since the core last responded. ever is false if it has not yet.
	CoreSilence() (silence time.Duration, ever bool)
	// Votes reports whether the time after a restart in which the node does not vote is over (L6).
	Votes() bool
	// Links returns the outgoing links, open or not, sorted by node.
	Links() []Link
	// Accepted returns the incarnation of the last process whose link was accepted for a node, or 0.
	Accepted(kv.NodeID) uint64
}

// Link is the state of an outgoing link.
type Link struct {
	Node    kv.NodeID
	Address string
	Up      bool
	Direct  bool // not relayed, so an open link has verified Address
}

// AddressBook holds the candidate addresses of the other nodes, from which the links choose.
type AddressBook interface {
	// Suggest adds a candidate.
	Suggest(id kv.NodeID, address string)
	// Find returns the candidate to try next, or "".
	Find(kv.NodeID) string
	// All returns the best known address of each node.
	All() []*peerpb.Whereabouts
	// WithAnnounced returns a copy of a registry with the addresses that the nodes have stated in their
	// handshakes.
	WithAnnounced([]kv.NodeInfo) []kv.NodeInfo
}

// Founding lets nodes that bring data from another system agree on it. See host.Founding.
type Founding interface {
	Offer() []byte
	Agree(t Task, offers [][]byte, formed bool) error
	// Restored counts the different nodes that offer the snapshot from which this one was restored. It
	// returns 0 if this node was not restored.
	Restored(offers [][]byte) int
	// AgreeToRestore takes the place of Agree for a restored node that was absent at the founding.
	AgreeToRestore(Task) error
}

// Logger receives messages with alternating keys and values.
type Logger interface {
	Info(message string, fields ...any)
	Warn(message string, fields ...any)
	Error(message string, fields ...any)
}

// Config describes one process.
type Config struct {
	Machine   Machine
	Node      Node
	Addresses AddressBook
	Founding  Founding // may be nil
	Log       Logger
	RareLog   Logger // for messages that recur while a fault lasts

	Data     string   // the path of the directory, for messages
	Address  string   // the advertised address
	Join     []string // distinct addresses; empty for a node that starts alone
	Locality string
	// ClusterID, if not 0, is the only cluster that an empty directory joins. It then founds none.
	ClusterID uint64
	// RecoveredFrom is the directory's cluster before its last recovery, or 0.
	RecoveredFrom uint64
	// VersionMax holds the cluster version (rule V8). 0 lets it advance.
	VersionMax kv.Version

	Fresh      bool // this process has created the store
	AssumeSelf bool // the node does not call its own address; an empty Join implies it
	EtcdMember bool // Join describes the member's first start
	Embedded   bool // an application waits for the start, which therefore does not pause without need
	Portless   bool // the node has no port and no peers
	NoAdmin    bool // Task.Admin always fails, so the node can found a cluster but cannot join one
}

// Peer is what a link's handshake says about its sender.
type Peer struct {
	Node    kv.NodeID
	Nonce   uint64 // of the sender's store; tells apart two stores with one node ID (rule L99)
	Address string
	History witness.History
}
