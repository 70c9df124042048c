package server

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

const (
	policyInterval = time.Second
	policyRetry    = 100 * time.Millisecond
	// propagateTimeout is how long a policy change waits for unresponsive nodes.
	propagateTimeout = 3 * time.Second
)

// policyFollower fetches the policy and quotas from the core once a second, and immediately when
// await needs a newer policy (docs/design/users.md).
type policyFollower struct {
	wake   chan struct{} // capacity 1
	cancel context.CancelFunc
	group  sync.WaitGroup

	mu      sync.Mutex
	serial  uint64        // of the policy that the node enforces
	changed chan struct{} // closed and replaced whenever serial changes
}

// followPolicy starts a policyFollower, which runs until it is closed.
func (s *Server) followPolicy() *policyFollower {
	ctx, cancel := context.WithCancel(context.Background())
	f := &policyFollower{wake: make(chan struct{}, 1), cancel: cancel, changed: make(chan struct{})}
	f.group.Go(func() { f.run(ctx, s) })
	return f
}

func (f *policyFollower) close() {
	f.cancel()
	f.group.Wait()
}

func (f *policyFollower) run(ctx context.Context, s *Server) {
	for pause := policyRetry; ; {
		select {
		case <-ctx.Done():
			return
		case <-f.wake:
		case <-time.After(pause):
		}
		err := f.fetch(ctx, s)
		pause = cadence.Until(policyInterval)
		if err != nil {
			s.router.ReportRetry("fetching users and grants", kv.AsError(err))
			pause = policyRetry
		}
	}
}

func (f *policyFollower) fetch(ctx context.Context, s *Server) error {
	ctx, cancel := context.WithTimeout(ctx, 2*policyInterval)
	defer cancel()
	known, _ := f.current()
	a, err := s.admin(ctx, &kv.AdminRequest{Policy: &kv.PolicyRequest{Known: known}})
	if err != nil {
		return err
	}
	// The policy takes effect before its serial is published, so a node that confirms a change
	// already enforces it.
	s.backend.Enforce(a.Policy)
	if p := a.Policy.Policy; p != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		close(f.changed)
		f.serial = p.Serial
		f.changed = make(chan struct{})
	}
	return nil
}

// refresh makes the follower fetch the policy now.
func (f *policyFollower) refresh() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

func (f *policyFollower) current() (serial uint64, changed <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.serial, f.changed
}

// await blocks until the node enforces a policy whose serial is at least wanted.
func (f *policyFollower) await(ctx context.Context, wanted uint64) *kv.Error {
	for {
		serial, changed := f.current()
		if serial >= wanted {
			return nil
		}
		f.refresh()
		select {
		case <-changed:
		case <-ctx.Done():
			return kv.Errorf(kv.Timeout, "this node has not received policy %d from the core in time, so its users, grants and quotas may be out of date", wanted)
		}
	}
}

// propagatePolicy asks all nodes to fetch the policy, and returns the nodes that did not confirm
// the serial in time (rule U3: a change waits up to 3 s for the nodes).
func (s *Server) propagatePolicy(ctx context.Context, serial uint64, nodes []kv.NodeInfo) (behind []kv.NodeID) {
	timeout := propagateTimeout
	if deadline, ok := ctx.Deadline(); ok { // leave time to tell the caller that the change was made
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	confirmed := make([]bool, len(nodes))
	var group sync.WaitGroup
	for i, n := range nodes {
		group.Go(func() { confirmed[i] = n.Replaced || s.confirms(ctx, n, serial) })
	}
	group.Wait()
	for i, n := range nodes {
		if !confirmed[i] {
			behind = append(behind, n.ID)
		}
	}
	return behind
}

func (s *Server) confirms(ctx context.Context, n kv.NodeInfo, serial uint64) bool {
	if n.ID == s.backend.Info().ID {
		return s.policies.await(ctx, serial) == nil
	}
	c, err := s.peers.admin(s.backend, n.Address)
	if err == nil { // wait for a connection: the node may have just restarted
		_, err = wire.CallAdmin(wire.PassOn(ctx), c, &kv.AdminRequest{Policy: &kv.PolicyRequest{Enforce: serial}},
			grpc.WaitForReady(true))
	}
	return err == nil
}
