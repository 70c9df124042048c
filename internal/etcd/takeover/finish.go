package takeover

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/etcd/importer"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Node is the running node, which belongs to the cluster.
type Node interface {
	Router() *router.Router
	// SyncPolicy returns once the node enforces every acknowledged change of the users.
	SyncPolicy(context.Context) *kv.Error
}

// Finish blocks until the keyspace holds etcd's data and the node enforces etcd's users, and then
// releases etcd's files. It retries transient errors until ctx is done.
func (m *Move) Finish(ctx context.Context, n Node, log hclog.Logger) error {
	if m.decision.Done {
		return nil
	}
	k := &keyspace{router: n.Router(), name: m.options.Keyspace, log: log}
	for {
		done, err := k.imported(ctx, m.decision.Revision)
		if err == nil && done {
			// The node's policy may be from when the keyspace existed, but had no users yet.
			if err = n.SyncPolicy(ctx); err == nil {
				break
			}
		} else if err == nil && m.decision.Imports {
			err = m.load(ctx, k)
		} else if err == nil {
			err = kv.Errorf(kv.Unavailable, "member %q has not finished importing its database", m.decision.Importer)
		}
		if err = k.pause(ctx, err); err != nil {
			return kv.Errorf(err.Kind, "cannot import etcd's data: %s", err.Message)
		}
	}
	log.Info("etcd's data is imported", "member", m.decision.Importer, "revision", uint64(m.decision.Revision))
	done := m.decision
	done.Done = true
	defer m.close()
	return m.record(done)
}

// load imports this member's database. The users go first, because the last page opens the
// keyspace to clients. An attempt continues an earlier one, whose pages had the same import ID.
func (m *Move) load(ctx context.Context, k *keyspace) *kv.Error {
	h, id := m.member.history, m.decision.Cluster
	k.log.Info("importing etcd's database", "changes", h.Changes, "leases",
		len(h.Leases), "users", len(m.member.auth.Users))
	if err := m.listAbsent(ctx, k); err != nil {
		return err
	}
	if err := k.create(ctx, m.member.auth); err != nil {
		return err
	}
	err := importer.Send(m.member.file, h.Leases, id, func(p *kv.Import, _ int) error {
		k.addPrefix(p)
		for {
			_, err := k.router.Revisioned(ctx, k.Keyspace, &kv.RevisionedRequest{Import: p})
			if err == nil {
				return nil
			}
			if err = k.pause(ctx, err); err != nil {
				return err
			}
		}
	})
	if err != nil {
		return kv.AsError(err)
	}
	last := &kv.Import{ID: id, Newest: m.decision.Revision, Compacted: m.member.file.Compacted}
	_, failed := k.router.Revisioned(ctx, k.Keyspace, &kv.RevisionedRequest{Import: last})
	if failed != nil { // a repetition of the last page is refused
		if done, err := k.imported(ctx, m.decision.Revision); done || err != nil {
			return err
		}
	}
	return failed
}

// keyspace is the revisioned keyspace that receives etcd's data.
type keyspace struct {
	kv.Keyspace
	router *router.Router
	name   string
	log    hclog.Logger
	logged time.Time
}

// imported reports whether the last page of the import has been applied. A keyspace that was only
// created is not importing either, but is still below revision (see revisionMin).
func (k *keyspace) imported(ctx context.Context, revision kv.Revision) (_ bool, err *kv.Error) {
	var a *kv.Response
	if k.Keyspace, err = k.router.Keyspace(ctx, k.name); err == nil {
		a, err = k.router.Revisioned(ctx, k.Keyspace, &kv.RevisionedRequest{State: &kv.StateQuery{}})
	}
	if err != nil && err.Kind == kv.NotFound {
		return false, nil
	}
	return err == nil && !a.Revisioned.State.Importing && a.Revisioned.Revision >= revision, err
}

// create creates the keyspace if necessary, and replaces its users and roles.
func (k *keyspace) create(ctx context.Context, auth *kv.EtcdAuth) (err *kv.Error) {
	_, err = k.router.Admin(ctx, "",
		&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: k.name, Scheme: kv.SchemeRevisioned}})
	if err == nil || err.Kind == kv.Exists {
		k.Keyspace, err = k.router.Keyspace(ctx, k.name)
	}
	if err != nil || auth.Empty() {
		return err
	}
	c := &kv.EtcdAuthChange{Keyspace: k.ID, Action: kv.EtcdReplace, ByAdmin: true, Auth: *auth}
	rand.Read(c.TokenKey[:])
	_, err = k.router.Admin(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{EtcdAuth: c}})
	return err
}

// addPrefix turns the user keys of a page into keys of the keyspace.
func (k *keyspace) addPrefix(p *kv.Import) {
	for i := range p.Changes {
		p.Changes[i].Key = k.FullKey(p.Changes[i].Key)
	}
	for i, l := range p.Leases {
		p.Leases[i].Keys = make([]kv.Key, len(l.Keys)) // a later attempt needs the original
		for j, key := range l.Keys {
			p.Leases[i].Keys[j] = k.FullKey(key)
		}
	}
}

// pause waits before a retry and returns nil, unless err is permanent or ctx is done. Every step of
// the import may be repeated, so an ambiguous outcome is transient too.
func (k *keyspace) pause(ctx context.Context, err *kv.Error) *kv.Error {
	const retryEvery, logEvery = 100 * time.Millisecond, 5 * time.Second
	if err == nil {
		return nil
	}
	switch err.Kind {
	case kv.Unavailable, kv.Timeout, kv.NotLeader, kv.Ambiguous, kv.DiskFull:
	default:
		return err
	}
	if time.Since(k.logged) >= logEvery {
		k.logged = time.Now()
		k.log.Info("waiting for the import of etcd's data", "why", err.Message)
	}
	if !k.router.Wait(ctx, retryEvery) {
		return kv.Errorf(kv.Canceled, "the node was stopped; the import continues at its next start")
	}
	return nil
}
