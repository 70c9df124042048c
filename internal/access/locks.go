package access

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/internal/redact"
	"github.com/kvd-db/kvd/kv"
)

// locks are the exceptions from the full access of an unverified caller.
type locks struct {
	keyspaces []kv.KeyspaceID // not empty unless all is set
	all       bool            // the node has no policy yet, so any revisioned keyspace may be protected
	tried     bool            // the caller has presented a password
	doubt     *kv.Error       // replaces the denial if the caller's proof may still turn out to be valid
}

func lockedError(keyspace string, tried bool) *kv.Error {
	what := fmt.Sprintf("etcd's authentication protects keyspace %q", keyspace)
	why := "give the password of its user root with --etcd-root-password-file or client.WithEtcdRootPassword, or use a node's certificate"
	if tried {
		why = "the given password is not that of its user root"
	}
	return (&kv.Error{Kind: kv.Denied, What: what + ": " + why}).WithMessage("%s: %s", what, why)
}

// Locked reports whether a keyspace is, or may be, closed to a caller that has full access otherwise.
func (r *Rights) Locked() bool { return r.locks != nil }

// Undecided reports whether the locks are a precaution that ends when the node receives its first policy.
func (r *Rights) Undecided() bool { return r.locks != nil && r.locks.all }

// Unlocked returns an error if any keyspace is locked.
func (r *Rights) Unlocked() *kv.Error {
	switch {
	case r.locks == nil:
		return nil
	case r.locks.all:
		return errNoLocks
	}
	return r.unlocked(r.locks.keyspaces[0])
}

// unlocked returns an error if a keyspace is known to be locked.
func (r *Rights) unlocked(id kv.KeyspaceID) *kv.Error {
	if !slices.Contains(r.locks.keyspaces, id) {
		return nil
	}
	return cmp.Or(r.locks.doubt, lockedError(r.keyspace(id).Name, r.locks.tried))
}

func (r *Rights) unlockedNamed(name string) *kv.Error {
	if r.locks.all {
		return errNoLocks
	}
	for _, id := range r.locks.keyspaces {
		if r.keyspace(id).Name == name {
			return r.unlocked(id)
		}
	}
	return nil
}

// unlockedRequest is Request for a caller with locks. Only revisioned keyspaces can be protected, and
// their partitions serve no other requests.
func (r *Rights) unlockedRequest(q *kv.Request, revisioned kv.KeyspaceID) *kv.Error {
	if r.locks.all && q.Revisioned != nil {
		return errNoLocks
	}
	key := q.FirstKey()
	if q.Revisioned != nil && q.Revisioned.Changes != nil {
		// it may have begun to wait before any keyspace was protected
		key = q.Revisioned.Changes.Keys.Key
	}
	return cmp.Or(r.unlocked(revisioned), r.unlocked(key.Keyspace()))
}

// AdminRequest checks an admin request against the caller's locks. keyspace is that of q.Partition, if q
// has one. The response must be passed through Caller.ReviewAdmin and Caller.ReviewPolicy.
func (r *Rights) AdminRequest(q *kv.AdminRequest, keyspace kv.KeyspaceID) *kv.Error {
	switch p := q.Policy; {
	case r.locks == nil:
		return nil
	case q.NodeStatus != nil && q.NodeStatus.Lifetime != nil:
		return r.unlocked(q.NodeStatus.Lifetime.Key.Keyspace())
	case q.Topology != nil, q.Status != nil, q.NodeStatus != nil, q.Events != nil, q.Transactions != nil,
		q.Hold != nil, q.CreateKeyspace != nil, p != nil && q.Idempotent():
		return nil
	case q.Join != nil && q.Join.Node != 0: // the core checks that the node is in the registry
		return nil
	case r.locks.all:
		return errNoLocks
	case q.Partition() != 0:
		return r.unlocked(keyspace)
	case q.DropKeyspace != nil:
		return r.unlockedNamed(q.DropKeyspace.Name)
	case q.SetKeyspace != nil:
		return r.unlockedNamed(q.SetKeyspace.Name)
	case q.Split != nil:
		return r.unlockedNamed(q.Split.Keyspace)
	case p != nil && p.EtcdAuth != nil:
		return r.unlocked(p.EtcdAuth.Keyspace)
	case p != nil && p.Quota != nil:
		return r.unlockedNamed(p.Quota.Keyspace)
	case p != nil && p.Compaction != nil:
		return r.unlockedNamed(p.Compaction.Keyspace)
	case p != nil && p.Restrict != nil && p.Restrict.User == "":
		return r.unlockedNamed(p.Restrict.Keyspace)
	}
	return r.Unlocked() // nodes hold the data of every keyspace, and users can be granted it
}

// ReviewAdmin returns an admin response without the keys and the users of the keyspaces that are, or may have
// been, locked for the caller. It does not modify a.
func (c Caller) ReviewAdmin(a *kv.AdminResponse) *kv.AdminResponse {
	switch r := c.Rights(); {
	case r.locks != nil:
		return r.withoutLocked(a)
	case c.outsider():
		return c.guard.table.Load().withoutDropped(a)
	}
	return a
}

// ConsoleMethod refuses the services between consoles to an outsider, even if it has no locks. They return
// samples and events unfiltered, also those of a protected keyspace that was dropped.
func (c Caller) ConsoleMethod(method string) *kv.Error {
	switch {
	case !strings.HasPrefix(path.Join("/", method), consoleServices) || !c.outsider():
		return nil
	case c.claimsMembership():
		return errNoLink
	}
	return kv.Errorf(kv.Denied, "only nodes may call %.64q: open the console on the admin port", path.Base(method))
}

// withoutDropped hides what remains of dropped revisioned keyspaces. Nothing records for long enough which of
// them were protected.
func (t *table) withoutDropped(a *kv.AdminResponse) *kv.AdminResponse {
	exists := map[string]bool{}
	for id := range t.etcd {
		exists[t.keyspaces[id].Name] = true
	}
	dropped := func(k kv.Key) bool { return k.Keyspace().Revisioned() && t.etcd[k.Keyspace()] == nil }
	shown := *a
	if a.Node != nil {
		n := *a.Node
		n.Hot = slices.DeleteFunc(slices.Clone(n.Hot), func(k kv.HotKey) bool { return dropped(k.Key) })
		n.Slow = slices.Clone(n.Slow)
		n.Clients = slices.Clone(n.Clients)
		for i := range n.Slow {
			if s := &n.Slow[i]; len(s.Key) == 0 || dropped(s.Key) {
				s.Key = nil
				s.Client = withoutEtcdUser(s.Client)
			}
		}
		for i := range n.Clients {
			if c := &n.Clients[i]; !exists[c.Keyspace] {
				c.User = withoutEtcdUser(c.User)
			}
		}
		shown.Node = &n
	}
	if a.Events != nil {
		all := *a.Events
		all.Events = slices.Clone(all.Events)
		for i, e := range all.Events {
			var name string // only a change of etcd's users has this wording, which stored events keep
			if _, err := fmt.Sscanf(e.Text, "in keyspace %q,", &name); err == nil && !exists[name] {
				all.Events[i].Text = redact.Text(e.Text)
			}
		}
		shown.Events = &all
	}
	return &shown
}

func (r *Rights) withoutLocked(a *kv.AdminResponse) *kv.AdminResponse {
	shown := *a
	if a.Topology != nil {
		shown.Topology = r.reviewDetails(*a.Topology)
	}
	if a.Node != nil {
		shown.Node = r.reviewNode(*a.Node)
	}
	if a.Status != nil {
		s := *a.Status
		s.Unhealthy = redact.Texts(s.Unhealthy)
		s.Advice = redact.Texts(s.Advice)
		s.HeldBy = withoutEtcdUser(s.HeldBy)
		shown.Status = &s
	}
	if a.Events != nil {
		all := *a.Events
		all.Events = slices.Clone(all.Events)
		for i := range all.Events {
			all.Events[i].Text = redact.Text(all.Events[i].Text)
		}
		shown.Events = &all
	}
	return &shown
}

// hidesKey also covers the keyspaces that the policy lacks, because a dropped one may have been protected.
func (r *Rights) hidesKey(k kv.Key) bool {
	return r.keyspace(k.Keyspace()).ID == 0 || r.unlocked(k.Keyspace()) != nil
}

func withoutEtcdUser(client string) string {
	if strings.HasPrefix(client, "etcd:") {
		return "etcd:" + redact.Hidden
	}
	return client
}

func (r *Rights) reviewDetails(t kv.Topology) *kv.Topology {
	t.Partitions = slices.Clone(t.Partitions)
	for i, p := range t.Partitions {
		if p.Detail != nil && r.hidesKey(p.Descriptor.Span.Start) {
			d := *p.Detail
			d.SkewKey = nil
			d.Trouble = redact.Text(d.Trouble)
			d.Reason = redact.Text(d.Reason)
			t.Partitions[i].Detail = &d
		}
	}
	return &t
}

func (r *Rights) reviewNode(n kv.NodeStatus) *kv.NodeStatus {
	n.Faulty = redact.Texts(n.Faulty)
	n.Hot = slices.DeleteFunc(slices.Clone(n.Hot), func(k kv.HotKey) bool { return r.hidesKey(k.Key) })
	n.Slow = slices.Clone(n.Slow)
	n.Clients = slices.Clone(n.Clients)
	for i := range n.Slow {
		s := &n.Slow[i]
		s.Client = withoutEtcdUser(s.Client)
		if r.hidesKey(s.Key) {
			s.Key = nil
		}
	}
	for i := range n.Clients {
		n.Clients[i].User = withoutEtcdUser(n.Clients[i].User)
	}
	return &n
}
