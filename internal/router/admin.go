package router

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/kv"
)

// Keyspace returns the keyspace with the given name. It refreshes the map if the name is not
// cached.
func (r *Router) Keyspace(ctx context.Context, name string) (kv.Keyspace, *kv.Error) {
	r.mu.Lock()
	k, ok := r.session.Map.Keyspace(name)
	r.mu.Unlock()
	if ok {
		return k, nil
	}
	if name == "" {
		return kv.Keyspace{}, kv.Errorf(kv.Invalid, "keyspace name must not be empty")
	}
	err := r.Refresh(ctx, name)
	r.mu.Lock()
	k, ok = r.session.Map.Keyspace(name)
	r.mu.Unlock()
	switch {
	case ok:
		return k, nil
	case err != nil:
		return kv.Keyspace{}, err
	}
	return kv.Keyspace{}, kv.Errorf(kv.NotFound,
		"keyspace %q does not exist: create it first; kvcli keyspace list shows the existing keyspaces", name)
}

// OrdinaryKeyspace is like Keyspace, but rejects revisioned keyspaces, which do not support reads,
// scans and commits.
func (r *Router) OrdinaryKeyspace(ctx context.Context, name string) (kv.Keyspace, *kv.Error) {
	k, err := r.Keyspace(ctx, name)
	if err == nil && k.Scheme == kv.SchemeRevisioned {
		err = kv.Errorf(kv.Invalid,
			"keyspace %q is revisioned: access it with an etcd client, through a node started with --etcd-listen ADDRESS=%s", name, name)
	}
	return k, err
}

// Cluster returns the cluster ID, or 0 if it is not known yet.
func (r *Router) Cluster() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return cmp.Or(r.pin.id(), r.session.Map.Cluster())
}

// Refresh fetches the map of a keyspace ("" for all), retrying until a node responds or ctx ends.
func (r *Router) Refresh(ctx context.Context, keyspace string) *kv.Error {
	return r.refreshUntil(ctx, keyspace, false)
}

// Connect is like Refresh, for a new router. It also accepts a node's stale map that lacks the
// keyspace, so that a client can inspect a cluster whose core has no leader. The default
// timeout starts once the name of a seed is resolved.
func (r *Router) Connect(ctx context.Context, keyspace string) *kv.Error {
	dial.Await(ctx, r.config.Seeds...)
	if ctx.Err() != nil && len(r.config.Seeds) > 0 && dial.Unresolved(r.config.Seeds[0]) != nil {
		return r.contextError(ctx, notConnected(r.config.Seeds[0], nil))
	}
	return r.refreshUntil(ctx, keyspace, true)
}

// refreshUntil fetches the map of a keyspace, with retries. If orAll is set, every second attempt
// requests the map of all keyspaces.
func (r *Router) refreshUntil(ctx context.Context, keyspace string, orAll bool) *kv.Error {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	local := orAll && ctx.Value(localMapKey{}) != nil
	if local {
		defer r.allowOracleWait()
	}
	var last *kv.Error
	for failures := 0; ; failures++ {
		asked := keyspace
		if orAll && failures%2 == 1 {
			asked = ""
		}
		f, joined := r.refresher.start(refreshKey{keyspace: asked, local: local})
		select {
		case <-f.done:
		case <-ctx.Done():
			return r.contextError(ctx, last)
		}
		if joined && failures == 0 && f.err != nil && f.err.Kind == kv.NotFound {
			// This call shared a refresh that began earlier. Refresh again, because the keyspace
			// may have been created since.
			continue
		}
		last = f.err
		if last == nil || last.Kind != kv.Unavailable {
			return last
		}
		if !r.pause(ctx, failures) {
			return r.contextError(ctx, last)
		}
	}
}

// withDeadline applies the default request timeout to a context that has no deadline.
func withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, kv.RequestTimeoutDefault)
}

// pause waits before a retry. It returns false if the context ends or the router is closed first.
func (r *Router) pause(ctx context.Context, failures int) bool {
	return r.Wait(ctx, r.Jitter(failures))
}

// Jitter returns a random backoff delay for the given number of consecutive failures, counted from
// 0.
func (r *Router) Jitter(failures int) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.session.Jitter(failures)
}

// Wait sleeps for d. It returns false if the context ends or the router is closed first.
func (r *Router) Wait(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
	case <-r.stop.Done():
	}
	return false
}

// contextError returns the error for a call that was canceled or timed out. last is the most recent
// error, if any.
func (r *Router) contextError(ctx context.Context, last *kv.Error) *kv.Error {
	late := kv.Error{Kind: kv.Unavailable, Late: true}
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return kv.Errorf(kv.Canceled, "the context was canceled")
	case ctx.Err() == nil:
		return r.whyClosed()
	case last != nil && last.Kind == kv.Timeout:
		return late.WithMessage("no node could respond before the deadline: a majority of the nodes that hold the cluster's core are down, or are electing a leader")
	case last != nil:
		return late.WithMessage("no response before the deadline; last error: %v", last)
	}
	return kv.Errorf(kv.Timeout, "no response before the deadline")
}

// Admin sends an admin request to the cluster, or to the node at address if that is not empty, and
// retries until it gets a response. A request that is unsafe to repeat is not retried after a lost
// response.
func (r *Router) Admin(ctx context.Context, address string, q *kv.AdminRequest) (*kv.AdminResponse, *kv.Error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	r.keepTokenKey(q)
	// maybeDone is never cleared. Once a response is lost, the refusal of a later attempt does not
	// show that the request had no effect.
	maybeDone := false
	next := address
	var mismatched mismatches
	for failures := 0; ; failures++ {
		if err := r.Replaced(); err != nil && !maybeDone {
			return nil, err
		}
		at := next
		if at == "" {
			all := r.addresses()
			if len(all) == 0 {
				return nil, errNoAddresses()
			}
			at = all[failures%len(all)]
		}
		a, err := r.gatedAdminAt(ctx, at, q)
		if err == nil {
			return a, nil
		}
		mismatched.note(err)
		next = address
		if address != "" && err.Kind == kv.Unavailable {
			r.learnAddress(ctx, address)
		}
		if p := q.Partition(); p != 0 && address == "" && err.Kind == kv.WrongPartition {
			if next, err = r.replicaAddress(ctx, p, failures, err); err.Kind == kv.NotFound {
				return nil, err
			}
		}
		switch err.Kind {
		case kv.Unavailable, kv.WrongPartition:
		case kv.NotLeader:
			if address == "" {
				next = r.address(err.Leader)
			}
		case kv.Closed, kv.Timeout, kv.Canceled, kv.Ambiguous:
			maybeDone = true
		default:
			if maybeDone && r.causedByEarlierAttempt(ctx, q, err.Kind) {
				return &kv.AdminResponse{}, nil
			}
			if maybeDone && err.Kind == kv.Denied && changesCluster(q) {
				err = err.WithMessage("its response was lost, and a retry was denied: %s", err.Quote())
				return nil, unknownOutcome(ctx, err)
			}
			return nil, err
		}
		if maybeDone && !q.Idempotent() {
			return nil, unknownOutcome(ctx, err)
		}
		retry := ctx.Err() == nil
		if retry {
			retry = r.pause(ctx, failures)
		}
		if !retry {
			if maybeDone && q.Split != nil {
				e := kv.Error{Kind: kv.Ambiguous, Late: ctx.Err() == context.DeadlineExceeded}
				return nil, e.WithMessage("the split or merge has not finished and may still be in progress: kvcli operators shows why it is waiting; it is safe to repeat the request")
			}
			err = r.contextError(ctx, mismatched.explain(err))
			if maybeDone && err.Kind == kv.Unavailable && changesCluster(q) { // that kind promises no effect
				return nil, unknownOutcome(ctx, err)
			}
			return nil, err
		}
	}
}

func unknownOutcome(ctx context.Context, why *kv.Error) *kv.Error {
	e := kv.Error{Kind: kv.Ambiguous, Late: ctx.Err() == context.DeadlineExceeded}
	return e.WithMessage("the request may or may not have been executed; check before retrying: %s", why.Quote())
}

// changesCluster reports whether the caller of an idempotent request needs to know that it may have
// taken effect. The creation of an internal keyspace does not count: it precedes a write, whose
// caller would take the error for the outcome of that write.
func changesCluster(q *kv.AdminRequest) bool {
	if c := q.CreateKeyspace; c != nil {
		return !kv.Keyspace{Name: c.Name, Scheme: c.Scheme}.Own()
	}
	return q.DropKeyspace != nil || q.SetKeyspace != nil || q.Split != nil || q.SetDuty != nil ||
		q.MoveLeader != nil || q.Join != nil || q.Hold != nil && q.Hold.End
}

// AskNode sends an admin request to the node at address, without retries.
func (r *Router) AskNode(ctx context.Context, address string, q *kv.AdminRequest) (*kv.AdminResponse, *kv.Error) {
	return r.gatedAdminAt(ctx, address, q)
}

// Addresses returns the addresses of the nodes in the map, and the seeds.
func (r *Router) Addresses() []string { return r.addresses() }

// replicaAddress returns the address of a node with a replica of p, preferably the leader. It is
// called after another node reported that it has no such replica. It returns err unchanged, or
// NotFound if the partition does not exist.
func (r *Router) replicaAddress(
	ctx context.Context, p kv.PartitionID, failures int, err *kv.Error,
) (string, *kv.Error) {
	if r.Refresh(ctx, "") != nil {
		return "", err
	}
	r.mu.Lock()
	location, ok := r.session.Map.Partition(p)
	if !ok {
		r.mu.Unlock()
		return "", kv.Errorf(kv.NotFound, "partition %d does not exist: kvcli partitions lists the existing partitions",
			p)
	}
	node := location.Leader
	if replicas := location.Descriptor.Replicas; node == 0 {
		node = replicas[failures%len(replicas)].Node
	}
	r.mu.Unlock()
	return r.address(node), err
}

func errNoAddresses() *kv.Error { return kv.Errorf(kv.Invalid, "no node address is known") }

// causedByEarlierAttempt reports whether an error of kind k is the result of an earlier attempt of
// the same request, which succeeded but whose response was lost.
func (r *Router) causedByEarlierAttempt(ctx context.Context, q *kv.AdminRequest, k kv.Kind) bool {
	switch {
	case q.DropKeyspace != nil:
		return k == kv.NotFound
	case q.CreateKeyspace != nil && k == kv.Exists:
		if r.Refresh(ctx, q.CreateKeyspace.Name) != nil {
			return false
		}
		return r.matchesExisting(q.CreateKeyspace)
	}
	return false
}

// matchesExisting reports whether the existing keyspace has the settings that q requests.
func (r *Router) matchesExisting(q *kv.CreateKeyspace) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	k, ok := r.session.Map.Keyspace(q.Name)
	if !ok || k.Scheme != q.Scheme || k.Retention != q.Retention ||
		cmp.Or(k.Replicas, kv.ReplicasDefault) != cmp.Or(q.Replicas, kv.ReplicasDefault) {
		return false
	}
	if k.Scheme == kv.SchemeHash {
		return k.Partitions == q.Partitions
	}
	locations := r.session.Map.Overlapping(k.Span())
	if len(locations) != len(q.SplitAt)+1 {
		return false
	}
	for i, p := range locations[1:] {
		if !bytes.Equal(p.Descriptor.Span.Start, kv.MakeKey(k.ID, q.SplitAt[i])) {
			return false
		}
	}
	return true
}

// Nodes returns the cached node registry.
func (r *Router) Nodes() []kv.NodeInfo {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.session.Map.Nodes())
}

// Locate returns the partition that contains a full key, with its presumed leader. It refreshes the
// map if the partition is not cached.
func (r *Router) Locate(ctx context.Context, key kv.Key) (p routing.Location, err *kv.Error) {
	if p, ok := r.find(key); ok {
		return p, nil
	}
	if err := r.Refresh(ctx, ""); err != nil {
		return routing.Location{}, err
	}
	if p, ok := r.find(key); ok {
		return p, nil
	}
	return routing.Location{}, kv.Errorf(kv.NotFound, "no known partition contains the key")
}

func (r *Router) find(key kv.Key) (routing.Location, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p, ok := r.session.Map.Find(key, false)
	if !ok {
		return routing.Location{}, false
	}
	return *p, true
}
