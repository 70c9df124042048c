package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Users selects what a restore does with the users, tokens and grants in a backup, and with etcd's
// users and roles.
type Users uint8

// A backup cannot tell what was revoked after it was taken, so only the default mode is safe for
// every cluster.
const (
	// UsersKept restores them into a new cluster, but the tokens only with the whole backup. In any
	// other cluster, a keyspace gets only the grants and etcd users that it had when it was dropped.
	UsersKept Users = iota
	// UsersRevived restores them into any cluster, even if they have been revoked there.
	UsersRevived
	// UsersOnly is like UsersRevived, but restores no data, and creates no keyspace.
	UsersOnly
)

// rights are the settings of a keyspace that control its use.
type rights struct {
	known  bool // the keyspace exists, or the cluster remembers it
	quota  int64
	etcd   *kv.EtcdAuth
	grants map[string][]kv.Grant // by user
}

func rightsIn(a *kv.PolicyAnswer, name string) (x rights) {
	if a == nil || a.Policy == nil {
		return x
	}
	id := named(&kv.Topology{Keyspaces: a.Policy.Keyspaces}, name).ID
	if id == 0 {
		return x
	}
	x = rights{known: true, etcd: &a.Policy.EtcdAuth(id).Auth, grants: map[string][]kv.Grant{}}
	for _, q := range a.Quotas {
		if q.Keyspace == id {
			x.quota = q.BytesMax
		}
	}
	for _, u := range a.Policy.Users {
		for _, g := range u.Grants {
			if g.Keyspace == id {
				x.grants[u.Name] = append(x.grants[u.Name], g)
			}
		}
	}
	return x
}

// planRights decides which grants, quota and etcd users each target gets. It writes nothing.
func (r *restorer) planRights(ctx context.Context, c *Chain) (err error) {
	if r.policy, err = r.optionalPolicy(ctx); err != nil {
		return err
	} else if r.policy == nil {
		const omitted = "not restoring users and quotas: this requires an admin"
		// A keyspace without its etcd users would be open to everybody.
		guarded := slices.ContainsFunc(r.targets, func(t *target) bool { return !t.from.top().Etcd.Empty() })
		if hasUsers := len(c.newest.Users) > 0; guarded || hasUsers && (c.whole() || r.Users != UsersKept) {
			r.losef(omitted)
		} else if hasUsers {
			r.notef(omitted)
		}
		return nil
	}
	// Every earlier restore has created the keyspace of the leases.
	r.isNew = !r.own && len(r.policy.Policy.Users) == 1 && r.leases.ID == 0 && r.Users != UsersOnly
	former := make([]rights, len(r.targets))
	for i, t := range r.targets {
		a, err := r.askPolicy(ctx, kv.PolicyRequest{Former: t.from.top().Name})
		if err != nil {
			return err
		}
		former[i] = rightsIn(a, t.from.top().Name)
		r.isNew = r.isNew && !former[i].known
	}
	r.isNew = r.isNew || r.journal.states[0] == stateNew
	for i, t := range r.targets {
		if err := r.planTarget(t, former[i]); err != nil {
			return err
		}
	}
	return nil
}

// revives reports whether the restore takes users and grants from the backup (rule N9).
func (r *restorer) revives() bool { return r.isNew || r.Users != UsersKept }

// planTarget sets the rights that the restore adds to a target. former describes the last dropped
// keyspace with the name that the target has in the backup.
func (r *restorer) planTarget(t *target, former rights) error {
	saved, current, latest := t.from.top(), rightsIn(r.policy, t.Name), former
	t.rights.quota = saved.Quota
	if t.Name == saved.Name {
		t.rights.grants = former.grants
		if former.known && (r.own || former.quota != 0) {
			t.rights.quota = former.quota
		}
	} else if live := rightsIn(r.policy, saved.Name); live.known {
		latest = live
	}
	t.rights.quota = cmp.Or(current.quota, r.journal.quotas[t.ID], t.rights.quota)
	switch {
	// The etcd users come from the backup only if the user asks for that, or if this cluster cannot
	// have revoked them. What the cluster knows is newer, so it prevails otherwise (rule N9). The
	// last case refuses, because restoring no users would leave the data open to everybody.
	case r.Users != UsersKept && !saved.Etcd.Empty():
		t.rights.etcd = saved.Etcd
	case !current.etcd.Empty(): // the keyspace keeps its own
	case !latest.etcd.Empty():
		t.rights.etcd = latest.etcd
	case !r.own && (r.isNew || !latest.known || latest.etcd.Revision <= 1): // nothing was ever revoked here
		t.rights.etcd = saved.Etcd
	case !saved.Etcd.Empty():
		return kv.Errorf(kv.Exists, "keyspace %q has etcd users in the backup, but this cluster has none for it, so they may have been revoked; "+
			"nothing was written: add --revive-users to restore them", saved.Name)
	}
	return nil
}

func (r *restorer) restoreEtcdAuth(ctx context.Context, t *target) error {
	if t.rights.etcd.Empty() {
		return nil
	}
	change := &kv.EtcdAuthChange{Keyspace: t.ID, Action: kv.EtcdReplace, ByAdmin: true, Auth: *t.rights.etcd}
	rand.Read(change.TokenKey[:])
	if _, err := r.askPolicy(ctx, kv.PolicyRequest{EtcdAuth: change}); err != nil {
		return err
	}
	var names []string
	for _, u := range change.Auth.Users {
		names = append(names, u.Name)
	}
	r.notef("installed the etcd users %q of keyspace %q, with their passwords and roles", names, t.Name)
	return nil
}

// restoreRights sets the quotas, and adds the users, tokens and grants. It reports those in the
// backup that it leaves out.
func (r *restorer) restoreRights(ctx context.Context, c *Chain) (err error) {
	if r.policy == nil {
		return nil
	}
	// Plan again, because a user or grant may have been revoked while the data was written.
	if r.policy, err = r.askPolicy(ctx, kv.PolicyRequest{}); err != nil {
		return err
	}
	changes := map[string][]kv.UserChange{}
	for _, t := range r.targets {
		if t.rights.quota != 0 && rightsIn(r.policy, t.Name).quota == 0 {
			if _, err := r.askPolicy(ctx,
				kv.PolicyRequest{Quota: &kv.SetQuota{Keyspace: t.Name, BytesMax: t.rights.quota}}); err != nil {
				return err
			}
		}
		if len(t.rights.grants) == 0 {
			continue
		}
		a, err := r.askPolicy(ctx, kv.PolicyRequest{Former: t.Name})
		if err != nil {
			return err
		}
		for name, grants := range rightsIn(a, t.Name).grants {
			for _, g := range grants {
				changes[name] = append(changes[name], granting(name, g.Verb, t.Name, g.Prefix))
			}
		}
	}
	var omitted, tokenless []string
	for _, u := range c.newest.Users {
		missing := r.missing(u, c.only == "", changes[u.Name])
		if r.revives() {
			// A token opens everything that its user is ever granted, not only the chosen keyspace.
			if isToken := func(x kv.UserChange) bool { return x.Action == kv.UserAddToken }; !c.whole() &&
				r.Users == UsersKept && slices.ContainsFunc(missing, isToken) {
				missing, tokenless = slices.DeleteFunc(missing, isToken), append(tokenless, u.Name)
			}
			changes[u.Name] = append(changes[u.Name], missing...)
		} else if len(missing) > 0 && (c.only == "" || c.only == r.targets[0].Name) {
			omitted = append(omitted, describeMissing(missing))
		}
	}
	if len(omitted) > 0 {
		r.notef("not restored, because this cluster may have revoked them: %s; to restore them, run the same command with --users-only", joinLimited(omitted))
	}
	if len(tokenless) > 0 {
		r.notef("not installing the tokens of the users %q, because only one keyspace is restored; to install them, run the same command with --users-only", tokenless)
	}
	var all [][]kv.UserChange
	for _, list := range changes {
		all = append(all, list)
	}
	if err := parallel(ctx, r.Workers, all, r.changeUser); err != nil {
		return err
	}
	return r.restoreRestrictions(ctx, c)
}

// missing returns the changes that give a user its tokens and grants in the backup, except those
// that it has or that are planned. Unless whole is set, it skips users without access to a target.
func (r *restorer) missing(u user, whole bool, planned []kv.UserChange) (all []kv.UserChange) {
	now, exists := r.policy.Policy.User(u.Name)
	if !exists {
		all = append(all, kv.UserChange{Action: kv.UserAdd, Name: u.Name})
	}
	concerned := whole
	for _, g := range u.Grants {
		var to kv.Keyspace // zero for an admin
		if i := slices.IndexFunc(r.targets, func(t *target) bool { return t.from.top().ID == g.Keyspace }); i >= 0 {
			to, concerned = r.targets[i].Keyspace, true
		} else if g.Verb != kv.VerbAdmin || !whole {
			continue
		}
		same := func(verb kv.Verb, prefix []byte) bool { return verb == g.Verb && bytes.Equal(prefix, g.Prefix) }
		if !slices.ContainsFunc(now.Grants, func(x kv.Grant) bool {
			return x.Keyspace == to.ID &&
				same(x.Verb, x.Prefix)
		}) &&
			!slices.ContainsFunc(planned, func(x kv.UserChange) bool {
				return x.Keyspace == to.Name &&
					same(x.Verb, x.Prefix)
			}) {
			all = append(all, granting(u.Name, g.Verb, to.Name, g.Prefix))
		}
	}
	for _, token := range u.Tokens {
		var hash kv.TokenHash
		copy(hash[:], token)
		if !slices.Contains(now.Tokens, hash) {
			all = append(all, kv.UserChange{Action: kv.UserAddToken, Name: u.Name, Token: hash})
		}
	}
	if !concerned {
		return nil
	}
	return all
}

func describeMissing(changes []kv.UserChange) string {
	count := map[kv.UserAction]int{}
	for _, c := range changes {
		count[c.Action]++
	}
	if count[kv.UserAdd] > 0 {
		return fmt.Sprintf("user %q", changes[0].Name)
	}
	return fmt.Sprintf("%d of the grants and %d of the tokens of user %q",
		count[kv.UserGrant], count[kv.UserAddToken], changes[0].Name)
}

// changeUser applies the changes of one user, and says what it has installed.
func (r *restorer) changeUser(ctx context.Context, changes []kv.UserChange) error {
	count, role := map[kv.UserAction]int{}, ""
	defer func() {
		if count[kv.UserAdd] > 0 {
			r.notef("installed user %q%s (grants: %d, tokens: %d)", changes[0].Name,
				role, count[kv.UserGrant], count[kv.UserAddToken])
		} else if len(count) > 0 {
			r.notef("added to the existing user %q%s (grants: %d, tokens: %d)", changes[0].Name,
				role, count[kv.UserGrant], count[kv.UserAddToken])
		}
	}()
	for _, x := range changes {
		switch _, err := r.askPolicy(ctx, kv.PolicyRequest{User: &x}); kv.KindOf(err) {
		case 0, kv.Exists: // an earlier send may have made the change
			count[x.Action]++
			if x.Action == kv.UserGrant && x.Verb == kv.VerbAdmin {
				role = " as an admin"
			}
		case kv.Limit, kv.NotFound:
			r.losef("could not restore all of user %q: %s", x.Name, kv.AsError(err).Message)
		default:
			return err
		}
	}
	return nil
}

// granting returns the change that adds a stored grant, whose empty prefix stands for the whole keyspace.
func granting(user string, verb kv.Verb, keyspace string, prefix []byte) kv.UserChange {
	if len(prefix) == 0 {
		prefix = nil
	}
	return kv.UserChange{Action: kv.UserGrant, Name: user, Verb: verb, Keyspace: keyspace, Prefix: prefix}
}
