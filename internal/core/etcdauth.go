package core

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// changeEtcdAuth is the command for a kv.EtcdAuthChange. Its outcomes, and the changes that
// increase the auth revision, are those of etcd.
type changeEtcdAuth kv.EtcdAuthChange

func (*changeEtcdAuth) kind() kind { return kindChangeEtcdAuth }

func (c *changeEtcdAuth) appendBody(b []byte) []byte {
	return kv.AppendEtcdAuthChange(b, (*kv.EtcdAuthChange)(c))
}

func (c *changeEtcdAuth) decodeBody(d *kv.Decoder) { *c = changeEtcdAuth(d.EtcdAuthChange()) }

// etcdError returns an error with etcd's text, which its clients compare.
func etcdError(kind kv.Kind, text string) *kv.Error {
	return (&kv.Error{Kind: kind, What: kv.EtcdAuthRule}).WithMessage("etcdserver: %s", text)
}

func invalidManagement() *kv.Error { return etcdError(kv.Invalid, "invalid auth management") }
func noEtcdRole() *kv.Error        { return etcdError(kv.NotFound, "role name not found") }

// apply edits a copy of the record, because policies that were already handed out share the slices
// of the old one.
func (c *changeEtcdAuth) apply(s *state) result {
	if k, ok := s.keyspace(c.Keyspace); !ok || k.dropped() {
		return result{err: kv.Errorf(kv.NotFound, "keyspace %d does not exist", c.Keyspace)}
	}
	old, stored := s.etcdAuth[c.Keyspace]
	if !stored {
		old = kv.KeyspaceEtcdAuth{Keyspace: c.Keyspace, Auth: kv.EtcdAuth{Revision: 1}}
	}
	if err := c.authorize(&old.Auth); err != nil {
		return result{err: err}
	}
	next := old
	next.Auth.Users = slices.Clone(old.Auth.Users)
	next.Auth.Roles = slices.Clone(old.Auth.Roles)
	err := c.edit(&next)
	// Every effective edit raises the revision or enables authentication. The exception is the
	// first replacement, which can install users at the initial revision.
	unchanged := next.Auth.Revision == old.Auth.Revision && next.Auth.Enabled == old.Auth.Enabled
	if err != nil || unchanged && c.Action != kv.EtcdReplace {
		return result{err: err}
	}
	if err := cmp.Or(next.Auth.Check(), s.checkEtcdAuthTotal(&next)); err != nil {
		return result{err: err}
	}
	s.putEtcdAuth(next)
	return result{}
}

// authorize checks the actor again, in log order. The node that accepted the request may not have
// known yet that authentication is enabled, or that the actor has lost the role root (rule U7).
func (c *changeEtcdAuth) authorize(a *kv.EtcdAuth) *kv.Error {
	switch {
	case c.ByAdmin || !a.Enabled || a.HasRole(c.Actor, kv.EtcdRoot):
		return nil
	case c.Actor == "":
		return etcdError(kv.Denied, "user name is empty")
	}
	return etcdError(kv.Denied, "permission denied")
}

func (c *changeEtcdAuth) edit(k *kv.KeyspaceEtcdAuth) *kv.Error {
	a := &k.Auth
	switch c.Action {
	case kv.EtcdReplace:
		revision := max(c.Auth.Revision, 1)
		if a.Revision > 1 { // a JWT is valid until the revision increases
			revision = max(revision, a.Revision+1)
		}
		*a = c.Auth
		k.TokenKey = c.TokenKey
		a.Revision = revision
	case kv.EtcdAuthEnable:
		switch _, exists := a.FindUser(kv.EtcdRoot); {
		case !exists:
			return etcdError(kv.Invalid, "root user does not exist")
		case !a.HasRole(kv.EtcdRoot, kv.EtcdRoot):
			return etcdError(kv.Invalid, "root user does not have root role")
		case !a.Enabled:
			a.Enabled = true
			k.TokenKey = c.TokenKey
		}
	case kv.EtcdAuthDisable:
		if a.Enabled {
			a.Enabled = false
			a.Revision++
		}
	case kv.EtcdUserAdd, kv.EtcdUserDelete, kv.EtcdUserChangePassword, kv.EtcdUserGrantRole, kv.EtcdUserRevokeRole:
		return c.editUser(a)
	default:
		return c.editRole(a)
	}
	return nil
}

func (c *changeEtcdAuth) editUser(a *kv.EtcdAuth) *kv.Error {
	i, exists := a.FindUser(c.User)
	protected := a.Enabled && c.User == kv.EtcdRoot
	switch {
	case c.Action == kv.EtcdUserAdd && c.User == "":
		return etcdError(kv.Invalid, "user name is empty")
	case c.Action == kv.EtcdUserAdd && exists:
		return etcdError(kv.Exists, "user name already exists")
	case c.Action == kv.EtcdUserAdd:
		a.Users = slices.Insert(a.Users, i, kv.EtcdUser{
			Name:         c.User,
			PasswordHash: c.PasswordHash,
			NoPassword:   c.NoPassword,
		})
	case !exists:
		return etcdError(kv.NotFound, "user name not found")
	case protected && (c.Action == kv.EtcdUserDelete || c.Action == kv.EtcdUserRevokeRole && c.Role == kv.EtcdRoot):
		return invalidManagement()
	case c.Action == kv.EtcdUserDelete:
		a.Users = slices.Delete(a.Users, i, i+1)
	case c.Action == kv.EtcdUserChangePassword:
		if !a.Users[i].NoPassword {
			a.Users[i].PasswordHash = c.PasswordHash
		}
	case c.Action == kv.EtcdUserGrantRole:
		if _, ok := a.FindRole(c.Role); !ok && c.Role != kv.EtcdRoot {
			return noEtcdRole()
		}
		at, granted := slices.BinarySearch(a.Users[i].Roles, c.Role)
		if granted {
			return nil
		}
		a.Users[i].Roles = slices.Insert(slices.Clone(a.Users[i].Roles), at, c.Role)
	case !a.HasRole(c.User, c.Role):
		return etcdError(kv.NotFound, "role is not granted to the user")
	default:
		c.revokeRole(&a.Users[i])
	}
	a.Revision++
	return nil
}

func (c *changeEtcdAuth) revokeRole(u *kv.EtcdUser) {
	u.Roles = without(u.Roles, func(role string) bool { return role == c.Role })
}

func (c *changeEtcdAuth) editRole(a *kv.EtcdAuth) *kv.Error {
	i, exists := a.FindRole(c.Role)
	p := c.Permission
	sameKeys := func(q kv.EtcdPermission) bool { return bytes.Equal(p.Key, q.Key) && bytes.Equal(p.End, q.End) }
	switch {
	case c.Action == kv.EtcdRoleAdd && c.Role == "":
		return etcdError(kv.Invalid, "role name is empty")
	case c.Action == kv.EtcdRoleAdd && exists:
		return etcdError(kv.Exists, "role name already exists")
	case c.Action == kv.EtcdRoleAdd:
		a.Roles = slices.Insert(a.Roles, i, kv.EtcdRole{Name: c.Role})
	case c.Action == kv.EtcdRoleDelete && a.Enabled && c.Role == kv.EtcdRoot,
		c.Action == kv.EtcdRoleGrantPermission && !hasKeys(p):
		return invalidManagement()
	case !exists:
		return noEtcdRole()
	case c.Action == kv.EtcdRoleDelete:
		a.Roles = slices.Delete(a.Roles, i, i+1)
		for j := range a.Users {
			c.revokeRole(&a.Users[j])
		}
	case c.Action == kv.EtcdRoleGrantPermission:
		all := append(without(a.Roles[i].Permissions, sameKeys), p)
		slices.SortStableFunc(all, func(x, y kv.EtcdPermission) int { return bytes.Compare(x.Key, y.Key) })
		a.Roles[i].Permissions = all
	case !slices.ContainsFunc(a.Roles[i].Permissions, sameKeys):
		return etcdError(kv.NotFound, "permission is not granted to the role")
	default:
		a.Roles[i].Permissions = without(a.Roles[i].Permissions, sameKeys)
	}
	a.Revision++
	return nil
}

// hasKeys reports whether the range of a permission contains a valid etcd key.
func hasKeys(p kv.EtcdPermission) bool {
	return len(p.Key) > 0 && (len(p.End) == 0 || string(p.End) == "\x00" || bytes.Compare(p.Key, p.End) < 0)
}

// checkEtcdAuthTotal returns an error if the records of all keyspaces would be too large with next.
func (s *state) checkEtcdAuthTotal(next *kv.KeyspaceEtcdAuth) *kv.Error {
	all := kv.AppendEtcdAuth(nil, &next.Auth)
	for id, k := range s.etcdAuth { // the order does not affect the size
		if id != next.Keyspace {
			all = kv.AppendEtcdAuth(all, &k.Auth)
		}
	}
	if len(all) > kv.EtcdAuthTotalBytesMax {
		return kv.LimitError("the size of the etcd users and roles of all keyspaces",
			kv.EtcdAuthTotalBytesMax, int64(len(all)), "delete unused users, roles or permissions")
	}
	return nil
}

func (s *state) putEtcdAuth(k kv.KeyspaceEtcdAuth) {
	s.etcdAuth[k.Keyspace] = k
	s.put(idKey(prefixEtcdAuth, k.Keyspace), kv.AppendKeyspaceEtcdAuth([]byte{valueFormat}, &k))
}

func (s *state) dropEtcdAuth(id kv.KeyspaceID) {
	if _, ok := s.etcdAuth[id]; ok {
		delete(s.etcdAuth, id)
		s.del(idKey(prefixEtcdAuth, id))
	}
}

func (s *state) etcdAuthList() (all []kv.KeyspaceEtcdAuth) {
	for _, id := range sortedKeys(s.etcdAuth) {
		all = append(all, s.etcdAuth[id])
	}
	return all
}

// planEtcdAuth validates a request and converts it to a command.
func (ar *adminRequests) planEtcdAuth(r *kv.EtcdAuthChange) (*changeEtcdAuth, *kv.Error) {
	var err *kv.Error
	fields := len(r.Actor) + len(r.User) + len(r.Role) + len(r.PasswordHash) +
		len(r.Permission.Key) + len(r.Permission.End)
	switch k, ok := ar.state.keyspace(r.Keyspace); {
	case ok && (k.Scheme != kv.SchemeRevisioned || k.Own()):
		err = kv.Errorf(kv.Invalid,
			"keyspace %q cannot have etcd users: choose a revisioned keyspace that is not internal to kvd", k.Name)
	case r.Action < kv.EtcdReplace || r.Action > kv.EtcdRoleRevokePermission:
		err = kv.Errorf(kv.Invalid, "unknown action %d on etcd users", r.Action)
	case r.Action <= kv.EtcdAuthEnable && r.TokenKey == kv.EtcdTokenKey{}:
		err = kv.Errorf(kv.Invalid, "enabling or replacing etcd authentication requires a random token key")
	case fields > kv.EtcdAuthBytesMax:
		err = kv.LimitError("the size of a change to etcd users", kv.EtcdAuthBytesMax, int64(fields),
			"use shorter names and keys")
	default:
		err = r.Auth.Check()
	}
	return (*changeEtcdAuth)(r), err
}

// describe returns the text of the event for this change.
func (c *changeEtcdAuth) describe(s *state) string {
	k, _ := s.keyspace(c.Keyspace)
	user, role := fmt.Sprintf("user %.64q", c.User), fmt.Sprintf("role %.64q", c.Role)
	replaced := fmt.Sprintf("users and roles are replaced (authentication enabled: %t)", c.Auth.Enabled)
	return fmt.Sprintf("in keyspace %q, etcd %s", k.Name, map[kv.EtcdAuthAction]string{
		kv.EtcdReplace:              replaced,
		kv.EtcdAuthEnable:           "authentication is enabled",
		kv.EtcdAuthDisable:          "authentication is disabled",
		kv.EtcdUserAdd:              user + " is added",
		kv.EtcdUserDelete:           user + " is deleted",
		kv.EtcdUserChangePassword:   user + " gets a new password",
		kv.EtcdUserGrantRole:        user + " is granted the " + role,
		kv.EtcdUserRevokeRole:       user + " loses the " + role,
		kv.EtcdRoleAdd:              role + " is added",
		kv.EtcdRoleDelete:           role + " is deleted",
		kv.EtcdRoleGrantPermission:  fmt.Sprintf("%s is granted a permission at %.64q", role, c.Permission.Key),
		kv.EtcdRoleRevokePermission: fmt.Sprintf("%s loses the permission at %.64q", role, c.Permission.Key),
	}[c.Action])
}
