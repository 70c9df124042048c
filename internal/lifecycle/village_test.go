package lifecycle

import (
	"errors"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/lifecycle/peering"
	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// village is a network of processes whose calls complete at once, so that a test can order their steps.
// The simulator tries the other orders.
type village struct {
	t     testing.TB
	rng   *rand.Rand
	now   time.Duration
	nodes map[string]*villager // by address; those that run
	names map[string][]string  // the IP addresses of each name
	deaf  map[string]bool      // addresses whose Form calls fail
	older string               // the address of a node of a release that does not say which versions it speaks
	low   string               // the address of a node of 0.6.0 whose store is marked below the floor
	joins int
}

func newVillage(t testing.TB) *village {
	return &village{t: t, rng: rand.New(rand.NewPCG(1, 2)), nodes: map[string]*villager{}, names: map[string][]string{}, deaf: map[string]bool{}}
}

// villager is a process with its machine and its only task.
type villager struct {
	*Process
	v       *village
	store   *Store
	witness witness.State
	listens string // an address that is local
}

// empty returns the store of an empty directory.
func (v *village) empty() *Store {
	return &Store{StoreID: v.rng.Uint64(), Nonce: v.rng.Uint64(), Support: time.Second}
}

// start makes a process on a store. It responds from now on.
func (v *village) start(s *Store, address string, join ...string) *villager {
	n, log := &villager{v: v, store: s}, hclog.NewNullLogger()
	n.Process = New(Config{Machine: n, Addresses: peering.NewAddressBook(), Log: log, RareLog: log, Address: address, Join: join})
	v.nodes[address] = n
	return n
}

func (v *village) stop(n *villager) { delete(v.nodes, n.Address) }

// steps runs rounds of all nodes until each belongs to a cluster, or the rounds are over.
func steps(t testing.TB, nodes ...*villager) (all bool) {
	t.Helper()
	for range 8 {
		all = true
		for _, n := range nodes {
			if n.store.IsMember() {
				continue
			}
			if err := n.step(n); err != nil {
				t.Fatal(err)
			}
			all = all && n.store.IsMember()
		}
		if all {
			return true
		}
	}
	return false
}

func (n *villager) Now() time.Duration               { return n.v.now }
func (n *villager) RandomID() uint64                 { return n.v.rng.Uint64() | 1 }
func (n *villager) Wake()                            {}
func (n *villager) Fail(err error)                   { n.v.t.Error(err) }
func (n *villager) Store() *Store                    { return new(*n.store) }
func (n *villager) Witness(use func(*witness.State)) { use(&n.witness) }
func (n *villager) Confirmed(string) bool            { return true }
func (n *villager) IsLocal(address string) bool      { return address == n.listens }

func (n *villager) Stopped() bool             { return false }
func (n *villager) Wait(d time.Duration) bool { return n.Sleep(d) }
func (n *villager) SaveWitness() error        { return nil }

func (n *villager) Sleep(d time.Duration) bool {
	n.v.now += d
	return true
}

func (n *villager) Parallel(tasks ...func(Task) bool) {
	for _, run := range tasks {
		run(n)
	}
}

func (n *villager) UpdateStore(change func(*Store)) error {
	change(n.store)
	return nil
}

func (n *villager) Resolve(address string) []string {
	name, _, _ := net.SplitHostPort(address)
	return n.v.names[name]
}

var errRefused = errors.New("connection refused")

// reach returns the process that a call reaches, or nil.
func (n *villager) reach(call Call) *villager {
	ips := n.Resolve(call.Address)
	if call.IP != "" {
		ips = []string{call.IP}
	}
	_, port, _ := net.SplitHostPort(call.Address)
	for _, ip := range ips {
		if to := n.v.nodes[net.JoinHostPort(ip, port)]; to != nil {
			return to
		}
	}
	return n.v.nodes[call.Address]
}

func (n *villager) Hello(call Call, req *peerpb.HelloRequest) (*peerpb.HelloReply, error) {
	to := n.reach(call)
	if to == nil {
		return nil, errRefused
	}
	reply, err := to.ServeHello(to, req)
	if to.Address == n.v.older {
		reply.From.Speaks = 0
	}
	if to.Address == n.v.low {
		reply.From.Protocol = kv.VersionFloor - 1
	}
	return reply, err
}

func (n *villager) Form(call Call, req *peerpb.FormRequest) (*peerpb.FormReply, error) {
	to := n.reach(call)
	if to == nil || n.v.deaf[to.Address] {
		return nil, errRefused
	}
	return to.ServeForm(to, req), nil
}

// Admin returns the registry of the node at the address, or takes the caller into its cluster.
func (n *villager) Admin(call Call, req *kv.AdminRequest) (*kv.AdminResponse, error) {
	to := n.reach(call)
	if to == nil {
		return nil, errRefused
	}
	s := to.store
	if req.Topology != nil {
		return &kv.AdminResponse{Topology: &kv.Topology{ClusterID: s.Cluster, Nodes: s.Peers}}, nil
	}
	n.v.joins++
	return &kv.AdminResponse{Join: &kv.JoinAnswer{ClusterID: s.Cluster, Node: kv.NodeID(100 + n.v.joins), Nodes: s.Peers}}, nil
}
