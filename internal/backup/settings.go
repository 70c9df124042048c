package backup

import (
	"context"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// user is a user of the cluster. It is part of the stored format.
type user struct {
	Name   string   `json:"name"`
	Tokens [][]byte `json:"token_hashes,omitempty"`
	Grants []grant  `json:"grants,omitempty"`

	Restriction restriction `json:"restriction,omitzero"`
}

func (u user) hasGrantOn(id kv.KeyspaceID) bool {
	return slices.ContainsFunc(u.Grants, func(g grant) bool { return g.Keyspace == id })
}

type grant struct {
	Verb     kv.Verb       `json:"verb"`
	Keyspace kv.KeyspaceID `json:"keyspace,omitempty"`
	Prefix   []byte        `json:"prefix,omitempty"`
}

func (c cluster) askPolicy(ctx context.Context, q kv.PolicyRequest) (*kv.PolicyAnswer, error) {
	a, err := c.admin(ctx, &kv.AdminRequest{Policy: &q})
	if err != nil {
		return nil, err
	}
	return a.Policy, nil
}

// optionalPolicy returns nil if the user is not an admin.
func (c cluster) optionalPolicy(ctx context.Context) (*kv.PolicyAnswer, error) {
	a, err := c.askPolicy(ctx, kv.PolicyRequest{})
	if kv.KindOf(err) == kv.Denied || err == nil && a.Policy == nil {
		return nil, nil
	}
	return a, err
}

// saveSettings adds the users and the settings of the keyspaces to a plan. They have no history, so
// it saves the current ones.
func (t *taker) saveSettings(ctx context.Context, m *manifest) error {
	const omitted = "the backup omits users, quotas and compaction settings: reading them requires an admin"
	a, err := t.askPolicy(ctx, kv.PolicyRequest{})
	switch kind := kv.KindOf(err); {
	case kind == kv.Denied && m.Only == "":
		t.losef(omitted)
	case kind == kv.Denied || err == nil && a.Policy == nil:
		t.notef(omitted)
	case err != nil:
		return err
	default:
		m.setSettings(a)
	}
	return nil
}

func (m *manifest) setSettings(a *kv.PolicyAnswer) {
	for _, q := range a.Quotas {
		if k := m.find(q.Keyspace); k != nil {
			k.Quota = q.BytesMax
		}
	}
	for _, c := range a.Compactions {
		if k := m.find(c.Keyspace); k != nil && k.History != nil {
			k.History.Keep = c.Keep
		}
	}
	for _, x := range a.Policy.Restrictions {
		if k := m.find(x.Keyspace); k != nil && x.User == "" {
			k.Restriction = restrictionOf(x)
		}
	}
	for i := range a.Policy.Etcd {
		if e := &a.Policy.Etcd[i]; m.find(e.Keyspace) != nil {
			m.find(e.Keyspace).Etcd = &e.Auth
		}
	}
	for _, from := range a.Policy.Users {
		u := user{Name: from.Name, Restriction: restrictionOf(a.Policy.Restriction(from.Name, 0))}
		for _, g := range from.Grants {
			if m.Only == "" || m.find(g.Keyspace) != nil {
				u.Grants = append(u.Grants, grant(g))
			}
		}
		for _, token := range from.Tokens {
			u.Tokens = append(u.Tokens, token[:])
		}
		if m.Only == "" || len(u.Grants) > 0 {
			m.Users = append(m.Users, u)
		}
	}
}

func (c cluster) holdCompaction(ctx context.Context, k kv.Keyspace) (release func()) {
	return router.HoldCompaction(ctx,
		func(ctx context.Context, q *kv.RevisionedRequest) { _, _ = c.router.Revisioned(ctx, k, q) })
}

// report tells the cluster the newest restorable point. A failure does not affect the backup, and
// shows in the cluster's status as an old point.
func (c cluster) report(ctx context.Context, r kv.BackupReport) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	r.Destination = strings.ToValidUTF8(r.Destination[:min(len(r.Destination), kv.BackupDestinationBytesMax)], "?")
	_, _ = c.router.Admin(ctx, "", &kv.AdminRequest{Status: &kv.StatusQuery{Backup: &r}})
}

// Forget makes a cluster stop monitoring the continuous backup to dest. It deletes no data.
func Forget(ctx context.Context, r *router.Router, dest string, o Options) error {
	c := cluster{newRun(o), r}
	a, err := c.admin(ctx, &kv.AdminRequest{Status: &kv.StatusQuery{}})
	if err != nil {
		return err
	}
	dir, invalid := c.open(dest)
	var known []string
	for _, b := range a.Status.ContinuousBackups {
		if b.Destination == dest || invalid == nil && b.Destination == absolute(dir) {
			_, err := c.admin(ctx, &kv.AdminRequest{
				Status: &kv.StatusQuery{Backup: &kv.BackupReport{Destination: b.Destination, Continuous: true}},
			})
			return err
		}
		known = append(known, b.Destination)
	}
	return kv.Errorf(kv.NotFound, "the cluster monitors no continuous backup to %s: specify one of %q", dest, known)
}

// restoreCompaction applies the backup's automatic compaction setting to a keyspace that has none.
// The setting holds no data, so a failure only causes a warning (rule N13).
func (r *restorer) restoreCompaction(ctx context.Context, t *target) error {
	h := t.from.top().History
	if h == nil || h.Keep.Off() {
		return nil
	}
	for i := 0; r.policy != nil && i < len(r.policy.Compactions); i++ {
		if r.policy.Compactions[i].Keyspace == t.ID {
			return nil
		}
	}
	set := &kv.SetAutoCompaction{Keyspace: t.Name, Keep: h.Keep}
	if _, err := r.router.Admin(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{Compaction: set}}); err != nil {
		r.notef("could not set automatic compaction of keyspace %q to %v: %s", t.Name, h.Keep, err.Message)
	}
	return nil
}

// restoreReplicas gives a keyspace five replicas if it had them. A cluster that cannot provide them
// still gets the data, with a warning.
func (r *restorer) restoreReplicas(ctx context.Context, t *target) {
	if n := t.from.top().Replicas; n > t.Replicas {
		if _, err := r.router.Admin(ctx, "",
			&kv.AdminRequest{SetKeyspace: &kv.SetKeyspace{Name: t.Name, Replicas: n}}); err != nil {
			r.notef("warning: could not set keyspace %q to the %d replicas that it had: %s", t.Name, n, err.Message)
		}
	}
}
