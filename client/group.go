package client

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/queues"
	"github.com/kvd-db/kvd/kv"
)

// Group is a named set of processes, with a leader election and a lock. Groups are cluster-wide and
// independent of the client's keyspace.
type Group struct {
	shared *shared
	name   string
}

// Group returns the group with the given name, which may be any non-empty string. Groups do not
// have to be created.
func (c *Client) Group(name string) *Group {
	return &Group{shared: c.shared, name: name}
}

// Member describes one process in a group.
type Member struct {
	Name string // unique within the group
	Data []byte // published to the other processes, such as an address
	// Epoch is set by Join and increases each time the name joins. It can serve as a fencing token
	// (see Tx.Fence).
	Epoch uint64
}

// members returns the key prefix of the group's members. Package queues has the layout of the keys.
func (g *Group) members() string { return queues.Groups.Prefix(g.name) }

func (g *Group) check() *kv.Error {
	if g.name == "" {
		return kv.Errorf(kv.Invalid, "group name must not be empty")
	}
	return nil
}

// Membership represents this process's membership in a group.
type Membership struct {
	mu     sync.Mutex // guards member.Data
	member Member
	group  *Group
	lease  *Lease
	// electing is a semaphore of capacity 1 that serializes calls of Elect.
	electing   chan struct{}
	leadership *Leadership // guarded by electing
}

// Join makes this process a member of the group until it leaves, dies, or cannot reach the cluster
// for ttl, whose minimum is 2 seconds.
//
// An existing member with the same name, such as a process that has just been killed, is replaced.
// Its leadership is released immediately, and its Context is canceled at its next lease renewal
// (see RevokeLease). Processes that run concurrently must therefore use different names.
func (g *Group) Join(ctx context.Context, m Member, ttl time.Duration) (*Membership, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	if err := g.checkMember(m.Name); err != nil {
		return nil, typed(err)
	}
	lease, err := g.shared.grant(ctx, ttl)
	if err != nil {
		return nil, typed(err)
	}
	epoch, err := g.enter(ctx, m, lease.id)
	if err != nil {
		lease.release()
		return nil, typed(err)
	}
	m.Epoch = uint64(epoch)
	m.Data = slices.Clone(m.Data)
	return &Membership{member: m, group: g, lease: lease, electing: make(chan struct{}, 1)}, nil
}

// enter creates the member's key and returns its create revision, which is the epoch. An existing
// key is deleted first, along with everything bound to its lease, because only a new key gets a new
// create revision.
func (g *Group) enter(ctx context.Context, m Member, lease LeaseID) (kv.Revision, *kv.Error) {
	key := g.members() + url.PathEscape(m.Name)
	for {
		epoch, before, err := g.shared.create(ctx, key, m.Data, lease)
		switch {
		case err != nil || before == nil:
			return epoch, err
		case before.Lease != 0:
			err = g.shared.revoke(ctx, before.Lease)
		default: // the key has no lease, so Join did not write it
			err = g.shared.remove(ctx, key, before.CreateRevision)
		}
		if err != nil {
			return 0, err
		}
	}
}

// Member returns the member as other processes see it, including its Epoch.
func (m *Membership) Member() Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.member.clone()
}

func (m Member) clone() Member {
	m.Data = slices.Clone(m.Data)
	return m
}

// Update replaces the member's Data. Its Epoch and its leadership stay as they are. Update fails
// with ErrLeaseLost if the membership has ended. Calls must not overlap.
func (m *Membership) Update(ctx context.Context, data []byte) error {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	data = slices.Clone(data)
	if err := m.group.update(ctx, m.Member(), m.lease.id, data); err != nil {
		return typed(err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.member.Data = data
	return nil
}

// update sets the data of a member. The write is conditional on the revision that it replaces, so
// that a delayed duplicate cannot undo a later update.
func (g *Group) update(ctx context.Context, m Member, lease LeaseID, data []byte) *kv.Error {
	// The first guess is that the key is unchanged since Join. A wrong guess returns the current
	// revision. If that comes from an attempt whose response was lost, the same data is written
	// once more, which is harmless.
	for replaces := kv.Revision(m.Epoch); ; {
		a, err := g.shared.revise(ctx, 0, func(ks kv.Keyspace) *kv.RevisionedRequest {
			k := ks.FullKey([]byte(g.members() + url.PathEscape(m.Name)))
			put := kv.Operation{Put: &kv.RevisionPut{Key: k, Value: data, Lease: lease}}
			q := ifCreatedAt(k, replaces, []kv.Operation{put},
				[]kv.Operation{{Range: &kv.Range{Keys: kv.Keys{Key: k}, KeysOnly: true}}})
			q.Transaction.Compares[0].Target = kv.CompareModRevision
			return q
		})
		switch {
		case err != nil:
			return err
		case a.Succeeded:
			g.shared.compact(a.Revision)
			return nil
		case len(a.Results) != 1 || len(a.Results[0].Rows) != 1 ||
			uint64(a.Results[0].Rows[0].CreateRevision) != m.Epoch:
			return kv.Errorf(kv.NoLease, "member %q has left group %q, or was replaced: join again", m.Name, g.name)
		}
		replaces = a.Results[0].Rows[0].ModRevision
	}
}

// Lease returns the lease to which the membership is bound. Keys that are written with
// WithLease(m.Lease()) are deleted when the membership ends.
func (m *Membership) Lease() *Lease { return m.lease }

// Context returns a context that is canceled when the membership ends (see Lease.Context).
func (m *Membership) Context() context.Context { return m.lease.Context() }

// Leave ends the membership immediately, along with its leadership.
func (m *Membership) Leave(ctx context.Context) error { return m.lease.Revoke(ctx) }

// Members returns the current members, sorted by name. A member that has died stays listed until
// its TTL expires.
func (g *Group) Members(ctx context.Context) ([]Member, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	s, err := g.read(ctx)
	if err != nil {
		return nil, typed(err)
	}
	return s.members(), nil
}

// Watch yields the current members, and yields them again after each change. Changes in quick
// succession may be coalesced. It keeps running while the cluster is unreachable. When ctx ends, it
// yields an error and stops.
func (g *Group) Watch(ctx context.Context) iter.Seq2[[]Member, error] {
	return func(yield func([]Member, error) bool) {
		s, err := g.read(ctx)
		for err == nil {
			if !yield(s.members(), nil) {
				return
			}
			err = g.follow(ctx, s)
		}
		yield(nil, typed(err))
	}
}

// groupState is the member list of a group at one revision.
type groupState struct {
	space    kv.Keyspace // the lease keyspace that the members were read from
	prefix   string
	revision kv.Revision
	rows     map[string]Member // by the member's key without the group's prefix
}

func (s *groupState) members() []Member {
	all := slices.SortedFunc(maps.Values(s.rows), func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
	for i := range all {
		all[i] = all[i].clone()
	}
	return all
}

// part returns key without the group's prefix.
func (s *groupState) part(key kv.Key) string {
	return strings.TrimPrefix(string(s.space.UserKey(key)), s.prefix)
}

func (s *groupState) put(row *kv.KeyValue) {
	part := s.part(row.Key)
	name, err := url.PathUnescape(part)
	if err != nil { // the name is not URL-escaped, so Join did not write this key
		name = part
	}
	s.rows[part] = Member{Name: name, Data: bytes.Clone(row.Value), Epoch: uint64(row.CreateRevision)}
}

// withPrefix returns the range of all keys that begin with prefix.
func withPrefix(ks kv.Keyspace, prefix string) kv.Keys {
	start := ks.FullKey([]byte(prefix))
	return kv.Keys{Key: start, End: kv.PrefixEnd(start)}
}

// read reads all members at one revision.
func (g *Group) read(ctx context.Context) (*groupState, *kv.Error) {
	if err := g.check(); err != nil {
		return nil, err
	}
	s := &groupState{prefix: g.members(), rows: map[string]Member{}}
	var from kv.Key
	for {
		a, err := g.shared.revise(ctx, 0, func(ks kv.Keyspace) *kv.RevisionedRequest {
			s.space = ks
			q := &kv.Range{Keys: withPrefix(ks, s.prefix), Revision: s.revision, Uncounted: true}
			if from != nil {
				q.Key = from
			}
			return &kv.RevisionedRequest{Range: q}
		})
		if err != nil {
			return nil, err
		}
		if s.revision == 0 { // read later pages at the first page's revision
			s.revision = a.Revision
		}
		for i := range a.Result.Rows {
			s.put(&a.Result.Rows[i])
		}
		from = bytes.Clone(a.Result.Resume)
		if len(from) == 0 {
			return s, nil
		}
	}
}

const (
	// changesWait is how long one long poll for changes waits at the leader.
	changesWait = 30 * time.Second
	// changesBytes limits the size of its response. Member records are small.
	changesBytes = 64 << 10
)

// changes waits for changes to keys after a revision. ok is false if the changes are unavailable
// because the revision was compacted or the keyspace was recreated.
func (s *shared) changes(
	ctx context.Context, space kv.Keyspace, keys kv.Keys, after kv.Revision,
) (a *kv.RevisedAnswer, ok bool, err *kv.Error) {
	same := true
	a, err = s.revise(ctx, 0, func(ks kv.Keyspace) *kv.RevisionedRequest {
		same = ks.ID == space.ID
		if !same {
			return &kv.RevisionedRequest{State: &kv.StateQuery{}}
		}
		return &kv.RevisionedRequest{Changes: &kv.Changes{
			Keys: keys, After: after, Wait: changesWait,
			Bytes: changesBytes,
		}}
	})
	if err != nil && err.Kind == kv.TooOld {
		return nil, false, nil
	}
	return a, same, err
}

// follow waits for the member list to change and updates s.
func (g *Group) follow(ctx context.Context, s *groupState) *kv.Error {
	for {
		a, ok, err := g.shared.changes(ctx, s.space, withPrefix(s.space, s.prefix), s.revision)
		if err != nil {
			return err
		}
		if !ok {
			now, err := g.read(ctx)
			if err == nil {
				*s = *now
			}
			return err
		}
		s.revision = a.Revision
		for i := range a.Changes {
			if c := &a.Changes[i]; c.Deleted {
				delete(s.rows, s.part(c.Key))
			} else {
				s.put(&c.KeyValue)
			}
		}
		if len(a.Changes) > 0 {
			return nil
		}
	}
}
