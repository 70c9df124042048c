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
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Group is the processes that have joined under one name, and those that want to lead them or wait for their lock. It is known to all
// clients of a cluster, whatever keyspace they look at.
type Group struct {
	shared *shared
	name   string
}

// Group is the group of a name, which may be any text. It need not be made.
func (c *Client) Group(name string) *Group { return &Group{shared: c.shared, name: name} }

// Member is one process of a group.
type Member struct {
	Name string // unique in the group
	Data []byte // what others shall know, such as an address
	// Epoch is given by Join, and grows with each Join of a name: a fencing token (see Tx.Fence).
	Epoch uint64
}

// Keys are groups/GROUP/MEMBER, elections/GROUP/LEASE-REVISION and locks/GROUP/LEASE. Names are escaped as in URLs: they may have slashes.
func (g *Group) members() string { return "groups/" + url.PathEscape(g.name) + "/" }

func (g *Group) check() *kv.Error {
	if g.name == "" {
		return kv.Errorf(kv.Invalid, "a group must have a name")
	}
	return nil
}

// Membership is the place of a member in a group.
type Membership struct {
	member Member
	group  *Group
	lease  *Lease
	// electing has room for one: who leads, or wants to.
	electing   chan struct{}
	leadership *Leadership // guarded by electing
}

// Join makes this process a member of the group until it leaves, or dies, or does not reach the cluster for ttl (2 seconds at least). If
// there is a member of that name, as one that was killed a moment ago, it is replaced: its leadership is free at once, and its Context ends
// when it renews its lease next (see RevokeLease). So two processes that run at the same time need two names.
func (g *Group) Join(ctx context.Context, m Member, ttl time.Duration) (*Membership, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	err := g.check()
	if err == nil && m.Name == "" {
		err = kv.Errorf(kv.Invalid, "a member must have a name")
	}
	if err != nil {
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
	m.Epoch, m.Data = uint64(epoch), slices.Clone(m.Data)
	return &Membership{member: m, group: g, lease: lease, electing: make(chan struct{}, 1)}, nil
}

// enter puts the key of a member. A key that is there goes first, with all that is bound to its lease: only a new one has a
// new create revision, which is the epoch.
func (g *Group) enter(ctx context.Context, m Member, lease LeaseID) (kv.Revision, *kv.Error) {
	key := g.members() + url.PathEscape(m.Name)
	for {
		epoch, before, err := g.shared.create(ctx, key, m.Data, lease)
		switch {
		case err != nil || before == nil:
			return epoch, err
		case before.Lease != 0:
			err = g.shared.revoke(ctx, before.Lease)
		default: // it was put by hand
			err = g.shared.remove(ctx, key, before.CreateRevision)
		}
		if err != nil {
			return 0, err
		}
	}
}

// Member is what others see, with its Epoch.
func (m *Membership) Member() Member { return m.member }

// Context ends with the membership, see Lease.Context.
func (m *Membership) Context() context.Context { return m.lease.Context() }

// Leave ends the membership at once, and with it its leadership.
func (m *Membership) Leave(ctx context.Context) error { return m.lease.Revoke(ctx) }

// Members are the present members, sorted by name. One that has died is there until its ttl has passed.
func (g *Group) Members(ctx context.Context) ([]Member, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	s, err := g.read(ctx)
	if err != nil {
		return nil, typed(err)
	}
	return s.members(), nil
}

// Watch yields the members as they are now, and again whenever that changes. It goes on, also while the cluster cannot be reached, until
// ctx ends, and then yields its error. Of changes that follow each other quickly some are skipped.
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

// groupState is a group as of a revision.
type groupState struct {
	space    kv.Keyspace // that it was read from
	prefix   string
	revision kv.Revision
	rows     map[string]Member // by the last part of the key
}

func (s *groupState) members() []Member {
	return slices.SortedFunc(maps.Values(s.rows), func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
}

// part is the last part of a key.
func (s *groupState) part(key kv.Key) string {
	return strings.TrimPrefix(string(s.space.UserKey(key)), s.prefix)
}

func (s *groupState) put(row *kv.KeyValue) {
	part := s.part(row.Key)
	name, err := url.PathUnescape(part)
	if err != nil { // it was put by hand
		name = part
	}
	s.rows[part] = Member{Name: name, Data: bytes.Clone(row.Value), Epoch: uint64(row.CreateRevision)}
}

// below are all keys that begin with a prefix.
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
		a, err := g.shared.revise(ctx, 0, func(ks kv.Keyspace) *kv.Revised {
			s.space = ks
			q := &kv.Range{Keys: withPrefix(ks, s.prefix), Revision: s.revision, Uncounted: true}
			if from != nil {
				q.Key = from
			}
			return &kv.Revised{Range: q}
		})
		if err != nil {
			return nil, err
		}
		if s.revision == 0 { // later pages are read at that of the first one
			s.revision = a.Revision
		}
		for i := range a.Result.Rows {
			s.put(&a.Result.Rows[i])
		}
		if from = bytes.Clone(a.Result.Resume); len(from) == 0 {
			return s, nil
		}
	}
}

const (
	// changesWait is how long one question for changes waits at the leader.
	changesWait = 30 * time.Second
	// changesBytes is the length of its answers: members are small.
	changesBytes = 64 << 10
)

// changes waits for changes of keys after a revision. It is false if they cannot be told, since the revision is compacted or the
// keyspace was made anew.
func (s *shared) changes(ctx context.Context, space kv.Keyspace, keys kv.Keys, after kv.Revision) (a *kv.RevisedAnswer, ok bool, err *kv.Error) {
	same := true
	a, err = s.revise(ctx, 0, func(ks kv.Keyspace) *kv.Revised {
		if same = ks.ID == space.ID; !same {
			return &kv.Revised{State: &kv.StateQuery{}}
		}
		return &kv.Revised{Changes: &kv.Changes{Keys: keys, After: after, Wait: changesWait, Bytes: changesBytes}}
	})
	if err != nil && err.Kind == kv.TooOld {
		return nil, false, nil
	}
	return a, same, err
}

// follow waits until something has changed.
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
