package kvtest

import (
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/assembly"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/server"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// node is one member of a test cluster, running or stopped.
type node struct {
	proxy    *proxy
	dir      string
	locality string
	parts    *assembly.Node // nil while stopped
	host     *host.Host     // that of parts
	server   *server.Server // that of parts, once it has started
}

// heldTB is the test of an upgrade of kvd itself (package internal/testkit/held).
type heldTB interface {
	ClusterVersionMax() kv.Version
	Refuses(*kv.Commit) bool
}

// open opens the node's data directory and listener. Cluster.start must follow.
func (n *node) open(join []string, c *Cluster) (err error) {
	network := host.Network{Advertise: n.proxy.address(), Dial: n.proxy.dial}
	if c.ca != nil {
		if network.Certs, err = certs.OpenNode(c.ca.Node()); err != nil {
			return err
		}
	}
	o := host.Options{
		Data: n.dir, Listen: "127.0.0.1:0", Join: join, Locality: n.locality,
		Network: network,
		Storage: host.Storage{
			CacheBytes:      8 << 20,
			MemTableBytes:   4 << 20,
			EntryCacheBytes: 4 << 20,
			LogSegmentBytes: 4 << 20,
			ReserveBytes:    1 << 20,
		},
		Timing: host.Timing{Wall: c.wall, Retain: retainEvery},
	}
	held, _ := c.tb.(heldTB)
	if held != nil {
		o.ClusterVersionMax = held.ClusterVersionMax()
	}
	o.Timing.Core.ClockJumpMax = jumpMax
	o.Timing.Core.PartitionBytes = c.partitionBytes
	n.parts, err = assembly.Open(assembly.Options{
		Host:    o,
		Backend: func(h *host.Host) server.Backend { return backend{h, &c.faults, held} },
	})
	if err == nil {
		n.host = n.parts.Host
		n.proxy.pointTo(n.host.ListenAddress())
	}
	return err
}

// These settings let a test cluster react quickly to Advance and accept its large clock jumps.
const (
	retainEvery = 500 * time.Millisecond
	jumpMax     = 10 * kv.RetentionMax
)

// stop stops the node without transferring leaderships or waiting for requests in flight.
func (n *node) stop() error {
	n.proxy.pointTo("")
	parts := n.parts
	n.parts = nil
	n.host = nil
	n.server = nil
	return parts.Close()
}

// faults holds the failure to inject into the next commit at any node.
type faults struct{ next atomic.Int32 }

// backend wraps a host to inject faults.
type backend struct {
	*host.Host
	faults *faults
	held   heldTB // or nil
}

// Submit passes requests to the host, injecting the pending fault into the first commit.
func (b backend) Submit(batch []*kv.Submission) {
	passed := make([]*kv.Submission, 0, len(batch))
	for _, s := range batch {
		if q := s.Request.Commit; q != nil {
			if b.held != nil && b.held.Refuses(q) {
				s.Caller.Answer(nil, kv.Errorf(kv.Unavailable, "the test refuses this commit"))
				continue
			}
			failBefore := b.faults.next.CompareAndSwap(int32(BeforeCommitPoint), 0)
			if failBefore {
				conflict := kv.Errorf(kv.Conflict, "FailNextCommit: before the commit point")
				conflict.Key = firstKey(q)
				s.Caller.Answer(nil, conflict)
				continue
			}
			failAfter := b.faults.next.CompareAndSwap(int32(AfterCommitPoint), 0)
			if failAfter {
				s.Caller = &lostAnswer{Caller: s.Caller, faults: b.faults}
			}
		}
		passed = append(passed, s)
	}
	b.Host.Submit(passed)
}

func firstKey(q *kv.Commit) kv.Key {
	if len(q.Writes) == 0 {
		return nil
	}
	return q.Writes[0].Key
}

// lostAnswer drops the response to a successful commit. If the commit fails, it passes the error
// through and rearms the fault for the next commit.
type lostAnswer struct {
	kv.Caller
	faults *faults
}

// Answer replaces a successful response with an Ambiguous error.
func (f *lostAnswer) Answer(a *kv.Response, err *kv.Error) {
	if err != nil {
		f.faults.next.Store(int32(AfterCommitPoint))
		f.Caller.Answer(nil, err)
		return
	}
	f.Caller.Answer(nil, kv.Errorf(kv.Ambiguous, "FailNextCommit: the response to a commit at %s was lost",
		a.Timestamp))
}
