package embedded

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/assembly"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// stopTimeout covers the handover of leaderships, the calls in flight, and as long again for the last
// flush. Tests shorten it.
var stopTimeout = 3 * host.DrainDefault

// Tests replace the wall clock, and the kernel's report on its time service.
var (
	wallClock         = time.Now
	clockSynchronized func() bool
)

// abandonTimeout is how long a failed node may take to stop. It has nothing to write, but a failed
// engine may block for ever.
const abandonTimeout = 2 * time.Second

// node manages the lifecycle of an embedded node. Everything that can block on the disk happens in
// run, so that supervise can give up on it.
type node struct {
	*assembly.Node
	config *config
	log    *logQueue
	upkeep *upkeep

	life  context.Context // see router.Embedded.Life
	end   context.CancelCauseFunc
	ready chan struct{} // closed once the cluster accepts requests
	done  chan struct{} // closed once the node has stopped or been given up
	err   error         // why it has stopped, unless by request; valid after done
	stuck bool          // it was given up, and still locks the directory; valid after done
}

// start starts a node, and waits until its cluster accepts requests.
func start(ctx context.Context, target string, log *slog.Logger) (*router.Embedded, error) {
	c, err := parseTarget(target)
	if err == nil && c.certs != "" {
		c.host.Network.Certs, err = certs.OpenNode(c.certs)
	}
	if err != nil {
		return nil, err
	}
	n := &node{config: c, log: startLog(log), ready: make(chan struct{}), done: make(chan struct{})}
	c.host.Log = n.log.logger()
	c.host.Timing.Wall = wallClock
	c.host.Timing.Core.ClockSynchronized = clockSynchronized
	c.host.Embedded = true
	if n.Node, err = assembly.Open(assembly.Options{Host: c.host}); err != nil {
		n.log.close()
		return nil, err
	}
	n.upkeep = newUpkeep(n.Node, c.host.Data)
	n.life, n.end = context.WithCancelCause(context.Background())
	go n.supervise()
	select {
	case <-n.ready:
		return &router.Embedded{
			Address: n.Host.ListenAddress(), Cluster: n.Host.ClusterID(), Keyspace: c.keyspace, Certs: c.certs,
			Connect: n.Host.InProcess(), Life: n.life, Adopt: n.upkeep.adopt, Close: n.close,
		}, nil
	case <-n.done:
		return nil, n.err
	case <-ctx.Done():
		err := n.close() // unless the node is stuck, this is only the interruption
		kind := kv.Canceled
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			kind = kv.Timeout
		}
		if n.stuck {
			return nil, kv.Errorf(kind, "the context ended during the start: %s", kv.AsError(err).Message)
		}
		return nil, kv.Errorf(kind, "the node on %s was not ready when the context ended; allow more time, and start the other nodes of its cluster, if any", c.host.Data)
	}
}

func (n *node) close() error {
	n.end(kv.Errorf(kv.Closed, "the client is closed"))
	<-n.done
	return n.err
}

// fail ends the client's calls, and takes the node out of its cluster.
func (n *node) fail(err error) {
	n.end(kv.Errorf(kv.Closed, "the embedded node has stopped: %s", kv.AsError(err).Message))
	n.Host.Halt()
	n.config.host.Log.Error("the embedded node has stopped", "error", err)
}

// supervise runs the node, and bounds the time that it takes to stop.
func (n *node) supervise() {
	defer close(n.done)
	defer n.log.close()
	stopped := make(chan error, 1)
	go func() { stopped <- cmp.Or(n.run(), n.Close()) }()
	ending, failed := n.life.Done(), n.Host.Failed()
	var late <-chan time.Time
	for {
		select {
		case <-ending:
			ending, late = nil, time.After(stopTimeout)
		case <-failed:
			ending, failed, late = nil, nil, time.After(abandonTimeout)
			n.fail(n.failure())
		case err := <-stopped:
			n.err = cmp.Or(n.failure(), err)
			return
		case <-late:
			n.Host.Halt()
			n.stuck = true
			n.err = cmp.Or[error](n.failure(), kv.Errorf(kv.Timeout,
				"the node did not stop within %v, and %s stays locked until it does; check the disk and its free space", stopTimeout, n.config.host.Data))
			return
		}
	}
}

// failure returns the host's fatal error, or nil.
func (n *node) failure() error {
	select {
	case <-n.Host.Failed():
		e := kv.AsError(n.Host.Failure())
		return kv.Errorf(e.Kind, "%s; the directory stays locked until this process is restarted", e.Message)
	default:
		return nil
	}
}

// run starts the node, and returns when it is ready to be closed.
func (n *node) run() error {
	failed := n.Start(n.life, nil)
	n.upkeep.started()
	if failed != nil {
		return failed
	}
	if n.Host.InProcess() != nil { // no other node or client exists
		err := n.awaitCluster()
		if err == nil {
			<-n.life.Done()
		}
		return err
	}
	removal := make(chan error, 1)
	go func() {
		if err := n.Host.AwaitRemoval(n.life); n.life.Err() == nil {
			n.fail(err)
			removal <- err
		}
		close(removal)
	}()
	err := n.awaitCluster()
	if err != nil {
		n.end(err)
	}
	if err = cmp.Or(<-removal, err, n.failure()); err != nil {
		return err
	}
	n.Host.Drain(context.Background())
	ctx, cancel := context.WithTimeout(context.Background(), host.DrainDefault)
	defer cancel()
	n.FinishCalls(ctx)
	return nil
}

// awaitCluster closes n.ready once the cluster accepts requests. It fails if the node stops first, or
// if the cluster never will.
func (n *node) awaitCluster() error {
	const checkEvery = time.Second
	for n.life.Err() == nil {
		ctx, cancel := context.WithTimeout(n.life, checkEvery)
		err := n.AwaitCluster(ctx)
		cancel()
		if err == nil {
			if err := n.upkeep.catchUp(n.life); err != nil && n.life.Err() == nil {
				n.config.host.Log.Warn("cannot catch up on the work that earlier runs have left", "error", err)
			}
			close(n.ready)
			return nil
		}
		if err := n.checkDamage(); err != nil {
			return err
		}
	}
	return context.Cause(n.life)
}

// checkDamage returns an error if the core's replica is damaged, and no other node can rebuild it.
func (n *node) checkDamage() error {
	a, err := n.Host.Admin(n.life, &kv.AdminRequest{NodeStatus: &kv.NodeQuery{}})
	if err != nil || len(a.Node.Peers) > 0 || len(a.Node.Faulty) == 0 ||
		slices.ContainsFunc(a.Node.Replicas,
			func(r kv.ReplicaStatus) bool { return r.Partition == kv.SystemPartition }) {
		return nil
	}
	return kv.Errorf(kv.Corruption, "the data directory %s is damaged: %s; restore a backup, or see docs/operate/recovery.md", n.config.host.Data, strings.Join(a.Node.Faulty, "; "))
}
