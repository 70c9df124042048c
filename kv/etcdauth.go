package kv

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// Limits on the users and roles of etcd's Auth API. Every node keeps all of them in memory.
const (
	EtcdAuthBytesMax      = 1 << 20 // encoded size of the EtcdAuth of one keyspace
	EtcdAuthTotalBytesMax = 2 << 20 // the same, summed over all keyspaces
	EtcdNameBytesMax      = 1024    // name of a user or role
	// EtcdPermissionsMax limits the permissions that the users of a keyspace have through their
	// roles. A permission counts once for each user.
	EtcdPermissionsMax = 1 << 20
)

// EtcdRoot is the name of the etcd role that has all permissions in its keyspace, and of the user
// that must have this role before authentication is enabled.
const EtcdRoot = "root"

// EtcdAuthRule is the Error.What of a change that etcd would reject too. The error's message is
// then etcd's own text.
const EtcdAuthRule = "a rule of etcd's Auth API"

// EtcdAuth is the state of etcd's Auth API in one revisioned keyspace. It applies only to etcd
// ports, and is independent of the cluster's own users.
type EtcdAuth struct {
	Enabled  bool       `json:"enabled"`
	Revision uint64     `json:"revision"`        // etcd's auth revision; starts at 1
	Users    []EtcdUser `json:"users,omitempty"` // sorted by name
	Roles    []EtcdRole `json:"roles,omitempty"` // sorted by name
}

// EtcdUser is a user of etcd's Auth API.
type EtcdUser struct {
	Name         string   `json:"name"`
	PasswordHash []byte   `json:"password_hash,omitempty"` // bcrypt
	NoPassword   bool     `json:"no_password,omitempty"`   // only a certificate identifies the user
	Roles        []string `json:"roles,omitempty"`         // sorted
}

// EtcdRole is a named set of permissions.
type EtcdRole struct {
	Name        string           `json:"name"`
	Permissions []EtcdPermission `json:"permissions,omitempty"` // sorted by Key
}

// EtcdAccess is the kind of access that an EtcdPermission allows. The numbers are etcd's.
type EtcdAccess uint8

// The kinds of access. Unlike VerbWrite, EtcdWrite does not include reading.
const (
	EtcdRead      EtcdAccess = 0
	EtcdWrite     EtcdAccess = 1
	EtcdReadWrite EtcdAccess = 2
)

// EtcdPermission allows access to a range of user keys. An empty End means the single key Key, and
// an End of one zero byte means all keys from Key onward.
type EtcdPermission struct {
	Access EtcdAccess `json:"access"`
	Key    []byte     `json:"key"`
	End    []byte     `json:"end,omitempty"`
}

// Empty reports whether authentication is disabled and there are no users or roles. a may be nil.
func (a *EtcdAuth) Empty() bool { return a == nil || !a.Enabled && len(a.Users)+len(a.Roles) == 0 }

// FindUser returns the index that a user has or would have in Users, and whether it exists.
func (a *EtcdAuth) FindUser(name string) (int, bool) {
	return slices.BinarySearchFunc(a.Users, name, func(u EtcdUser, name string) int {
		return cmp.Compare(u.Name, name)
	})
}

// FindRole returns the index that a role has or would have in Roles, and whether it exists.
func (a *EtcdAuth) FindRole(name string) (int, bool) {
	return slices.BinarySearchFunc(a.Roles, name, func(r EtcdRole, name string) int {
		return cmp.Compare(r.Name, name)
	})
}

// HasRole reports whether a user exists and has a role.
func (a *EtcdAuth) HasRole(user, role string) bool {
	i, ok := a.FindUser(user)
	return ok && slices.Contains(a.Users[i].Roles, role)
}

// Check returns an error unless a keyspace can have this state.
func (a *EtcdAuth) Check() *Error {
	const remedy = "delete unused users, roles or permissions"
	if n := len(AppendEtcdAuth(nil, a)); n > EtcdAuthBytesMax {
		return LimitError("the size of a keyspace's etcd users and roles", EtcdAuthBytesMax, int64(n), remedy)
	}
	for i, r := range a.Roles {
		if r.Name == "" || len(r.Name) > EtcdNameBytesMax || i > 0 && r.Name <= a.Roles[i-1].Name {
			return Errorf(Invalid, "etcd role %.64q: the roles must have distinct names of 1 to %d bytes, and be sorted by name", r.Name, EtcdNameBytesMax)
		}
		if slices.ContainsFunc(r.Permissions, func(p EtcdPermission) bool { return p.Access > EtcdReadWrite }) {
			return Errorf(Invalid, "etcd role %.64q has a permission of an unknown type: use read, write or readwrite", r.Name)
		}
	}
	permissions := 0
	for i, u := range a.Users {
		if u.Name == "" || len(u.Name) > EtcdNameBytesMax || i > 0 && u.Name <= a.Users[i-1].Name ||
			!slices.IsSorted(u.Roles) {
			return Errorf(Invalid, "etcd user %.64q: the users must have distinct names of 1 to %d bytes, and they and their roles must be sorted by name", u.Name, EtcdNameBytesMax)
		}
		for _, role := range u.Roles {
			if j, ok := a.FindRole(role); ok {
				permissions += len(a.Roles[j].Permissions)
			}
		}
	}
	switch {
	case permissions > EtcdPermissionsMax:
		return LimitError("the sum of the permissions of a keyspace's etcd users",
			EtcdPermissionsMax, int64(permissions), remedy)
	case a.Enabled && !a.HasRole(EtcdRoot, EtcdRoot):
		return Errorf(Invalid, "etcd authentication cannot be enabled without the user root, which must have the role root")
	}
	return nil
}

// EtcdTokenKey is the secret with which the nodes sign the session tokens of a keyspace.
type EtcdTokenKey [32]byte

// KeyspaceEtcdAuth is the core's record of a keyspace's EtcdAuth. The token key is kept apart from
// EtcdAuth, so that the holder of a snapshot or backup cannot create tokens.
type KeyspaceEtcdAuth struct {
	Keyspace KeyspaceID
	TokenKey EtcdTokenKey
	Auth     EtcdAuth
}

// EtcdAuth returns the record of a keyspace, which the caller must not modify. A keyspace that has
// never had one gets the initial state.
func (p *Policy) EtcdAuth(id KeyspaceID) *KeyspaceEtcdAuth {
	if i := slices.IndexFunc(p.Etcd, func(k KeyspaceEtcdAuth) bool { return k.Keyspace == id }); i >= 0 {
		return &p.Etcd[i]
	}
	return &KeyspaceEtcdAuth{Keyspace: id, Auth: EtcdAuth{Revision: 1}}
}

// EtcdAuthAction selects the operation of an EtcdAuthChange. The numbers are stored and must not
// change.
type EtcdAuthAction uint8

// The operations. All but EtcdReplace are methods of etcd's Auth service.
const (
	EtcdReplace              EtcdAuthAction = 1
	EtcdAuthEnable           EtcdAuthAction = 2
	EtcdAuthDisable          EtcdAuthAction = 3
	EtcdUserAdd              EtcdAuthAction = 4
	EtcdUserDelete           EtcdAuthAction = 5
	EtcdUserChangePassword   EtcdAuthAction = 6
	EtcdUserGrantRole        EtcdAuthAction = 7
	EtcdUserRevokeRole       EtcdAuthAction = 8
	EtcdRoleAdd              EtcdAuthAction = 9
	EtcdRoleDelete           EtcdAuthAction = 10
	EtcdRoleGrantPermission  EtcdAuthAction = 11
	EtcdRoleRevokePermission EtcdAuthAction = 12
)

// EtcdAuthChange changes the EtcdAuth of a keyspace.
type EtcdAuthChange struct {
	Keyspace KeyspaceID
	Action   EtcdAuthAction
	// ByAdmin says that an admin of the cluster requested the change. Otherwise Actor is the etcd
	// user that did, and must have the role root if authentication is enabled when the change is
	// applied.
	ByAdmin bool
	Actor   string

	User, Role   string
	PasswordHash []byte
	NoPassword   bool
	Permission   EtcdPermission
	TokenKey     EtcdTokenKey // random; for EtcdAuthEnable and EtcdReplace
	Auth         EtcdAuth     // for EtcdReplace
}

// AppendEtcdAuth appends the encoding of a, which docs/format.md describes.
func AppendEtcdAuth(b []byte, a *EtcdAuth) []byte {
	b = binary.AppendUvarint(appendTruth(b, a.Enabled), a.Revision)
	b = binary.AppendUvarint(b, uint64(len(a.Users)))
	for _, u := range a.Users {
		b = appendTruth(AppendBytes(AppendString(b, u.Name), u.PasswordHash), u.NoPassword)
		b = binary.AppendUvarint(b, uint64(len(u.Roles)))
		for _, role := range u.Roles {
			b = AppendString(b, role)
		}
	}
	b = binary.AppendUvarint(b, uint64(len(a.Roles)))
	for _, r := range a.Roles {
		b = binary.AppendUvarint(AppendString(b, r.Name), uint64(len(r.Permissions)))
		for _, p := range r.Permissions {
			b = appendEtcdPermission(b, p)
		}
	}
	return b
}

// EtcdAuth decodes a value written by AppendEtcdAuth.
func (d *Decoder) EtcdAuth() EtcdAuth {
	const most = EtcdAuthBytesMax
	a := EtcdAuth{Enabled: d.truth(), Revision: d.Uvarint(maxUint64)}
	for range d.Count(most, 4) {
		u := EtcdUser{Name: d.String(most), PasswordHash: d.Bytes(most), NoPassword: d.truth()}
		for range d.Count(most, 1) {
			u.Roles = append(u.Roles, d.String(most))
		}
		a.Users = append(a.Users, u)
	}
	for range d.Count(most, 2) {
		r := EtcdRole{Name: d.String(most)}
		for range d.Count(most, 3) {
			r.Permissions = append(r.Permissions, d.etcdPermission())
		}
		a.Roles = append(a.Roles, r)
	}
	return a
}

// AppendKeyspaceEtcdAuth appends the keyspace ID, the token key and the EtcdAuth.
func AppendKeyspaceEtcdAuth(b []byte, k *KeyspaceEtcdAuth) []byte {
	return AppendEtcdAuth(append(binary.AppendUvarint(b, uint64(k.Keyspace)), k.TokenKey[:]...), &k.Auth)
}

// KeyspaceEtcdAuth decodes a value written by AppendKeyspaceEtcdAuth.
func (d *Decoder) KeyspaceEtcdAuth() KeyspaceEtcdAuth {
	k := KeyspaceEtcdAuth{Keyspace: KeyspaceID(d.Uvarint(1<<32 - 1))}
	copy(k.TokenKey[:], d.in.Take(len(k.TokenKey)))
	k.Auth = d.EtcdAuth()
	return k
}

// AppendEtcdAuthChange appends the encoding of c, which docs/format.md describes.
func AppendEtcdAuthChange(b []byte, c *EtcdAuthChange) []byte {
	b = AppendString(appendTruth(append(b, byte(c.Action)), c.ByAdmin), c.Actor)
	b = AppendBytes(AppendString(AppendString(b, c.User), c.Role), c.PasswordHash)
	b = appendEtcdPermission(appendTruth(b, c.NoPassword), c.Permission)
	return AppendKeyspaceEtcdAuth(b, &KeyspaceEtcdAuth{Keyspace: c.Keyspace, TokenKey: c.TokenKey, Auth: c.Auth})
}

// EtcdAuthChange decodes a value written by AppendEtcdAuthChange.
func (d *Decoder) EtcdAuthChange() EtcdAuthChange {
	const most = EtcdAuthBytesMax
	c := EtcdAuthChange{
		Action: EtcdAuthAction(d.Byte()), ByAdmin: d.truth(), Actor: d.String(most),
		User: d.String(most), Role: d.String(most),
		PasswordHash: d.Bytes(most), NoPassword: d.truth(), Permission: d.etcdPermission(),
	}
	if c.Action > EtcdRoleRevokePermission {
		d.Newer("unknown action %d", c.Action)
	}
	k := d.KeyspaceEtcdAuth()
	c.Keyspace = k.Keyspace
	c.TokenKey = k.TokenKey
	c.Auth = k.Auth
	return c
}

func appendEtcdPermission(b []byte, p EtcdPermission) []byte {
	return AppendBytes(AppendBytes(append(b, byte(p.Access)), p.Key), p.End)
}

func (d *Decoder) etcdPermission() EtcdPermission {
	return EtcdPermission{Access: EtcdAccess(d.Byte()), Key: d.Bytes(EtcdAuthBytesMax), End: d.Bytes(EtcdAuthBytesMax)}
}

func appendTruth(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

func (d *Decoder) truth() bool { return d.Uvarint(1) == 1 }
