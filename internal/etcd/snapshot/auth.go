package snapshot

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvd-db/kvd/kv"
)

// Keys in the bucket "auth".
const (
	authEnabled  = "authEnabled"
	authRevision = "authRevision"
)

// Field numbers of etcd's messages User, UserAddOptions, Role and Permission.
const (
	fieldName = 1

	fieldPassword   = 2
	fieldRoles      = 3
	fieldOptions    = 4
	fieldNoPassword = 1

	fieldPermissions    = 2
	fieldPermissionType = 1
	fieldPermissionKey  = 2
	fieldPermissionEnd  = 3
)

// Auth returns the file's users and roles, and whether authentication is enabled. It fails if they
// exceed kvd's limits.
func (f *File) Auth() (*kv.EtcdAuth, error) {
	a := &kv.EtcdAuth{Revision: 1}
	// etcd's encoding is larger than kvd's, to which the limit applies. This bound only limits memory.
	left := 4 * kv.EtcdAuthBytesMax
	read := func(bucket string, parse func(key, value []byte) error) error {
		return f.each(bucket, func(key, value []byte) error {
			left -= len(key) + len(value)
			if left < 0 {
				return kv.Errorf(kv.Limit, "the file's users and roles exceed %s: delete unused ones in etcd", kv.FormatBytes(kv.EtcdAuthBytesMax))
			}
			if err := parse(key, bytes.Clone(value)); err != nil {
				return kv.Errorf(kv.Invalid, "the file is damaged: %.64q in the bucket %s: %v", key, bucket, err)
			}
			return nil
		})
	}
	err := read(bucketAuth, func(key, value []byte) error {
		switch name := string(key); {
		case name == authEnabled && len(value) == 1 && value[0] <= 1:
			a.Enabled = value[0] == 1
		case name == authRevision && len(value) == 8:
			a.Revision = max(binary.BigEndian.Uint64(value), 1)
		case name == authEnabled || name == authRevision:
			return errors.New("the value is invalid")
		}
		return nil
	})
	if err == nil {
		err = read(bucketUsers, func(name, value []byte) error {
			a.Users = append(a.Users, kv.EtcdUser{Name: string(name)})
			return parseUser(value, &a.Users[len(a.Users)-1])
		})
	}
	if err == nil {
		err = read(bucketRoles, func(name, value []byte) error {
			a.Roles = append(a.Roles, kv.EtcdRole{Name: string(name)})
			return parseRole(value, &a.Roles[len(a.Roles)-1])
		})
	}
	if err != nil {
		return nil, err
	}
	if err := a.Check(); err != nil {
		return nil, err
	}
	return a, nil
}

func skipNumber(protowire.Number, uint64) {}

func parseUser(b []byte, u *kv.EtcdUser) error {
	var options []byte
	err := fields(b, skipNumber, func(f protowire.Number, v []byte) {
		switch f {
		case fieldPassword:
			u.PasswordHash = v
		case fieldRoles:
			u.Roles = append(u.Roles, string(v))
		case fieldOptions:
			options = v
		}
	})
	slices.Sort(u.Roles)
	return errors.Join(err, fields(options, func(f protowire.Number, v uint64) {
		u.NoPassword = u.NoPassword || f == fieldNoPassword && v != 0
	}, func(protowire.Number, []byte) {}))
}

func parseRole(b []byte, r *kv.EtcdRole) error {
	var failed error
	err := fields(b, skipNumber, func(f protowire.Number, v []byte) {
		if f == fieldPermissions && failed == nil {
			r.Permissions = append(r.Permissions, kv.EtcdPermission{})
			failed = parsePermission(v, &r.Permissions[len(r.Permissions)-1])
		}
	})
	return errors.Join(err, failed)
}

func parsePermission(b []byte, p *kv.EtcdPermission) error {
	return fields(b, func(f protowire.Number, v uint64) {
		if f == fieldPermissionType {
			p.Access = kv.EtcdAccess(min(v, 255))
		}
	}, func(f protowire.Number, v []byte) {
		switch f {
		case fieldPermissionKey:
			p.Key = v
		case fieldPermissionEnd:
			p.End = v
		}
	})
}

// Auth adds the users and roles, and records whether authentication is enabled. It must be called
// before Finish.
func (w *Writer) Auth(a *kv.EtcdAuth) (err error) {
	put := func(bucket, key string, value []byte) {
		if err == nil {
			err = w.tx.Bucket([]byte(bucket)).Put([]byte(key), value)
		}
	}
	if a.Enabled {
		put(bucketAuth, authEnabled, []byte{1})
	}
	put(bucketAuth, authRevision, binary.BigEndian.AppendUint64(nil, a.Revision))
	for _, u := range a.Users {
		b := appendText(appendText(nil, fieldName, []byte(u.Name)), fieldPassword, u.PasswordHash)
		for _, role := range u.Roles {
			b = appendText(b, fieldRoles, []byte(role))
		}
		if u.NoPassword {
			b = appendText(b, fieldOptions, appendNumber(nil, fieldNoPassword, 1))
		}
		put(bucketUsers, u.Name, b)
	}
	for _, r := range a.Roles {
		b := appendText(nil, fieldName, []byte(r.Name))
		for _, p := range r.Permissions {
			message := appendText(appendNumber(nil, fieldPermissionType, uint64(p.Access)), fieldPermissionKey, p.Key)
			b = appendText(b, fieldPermissions, appendText(message, fieldPermissionEnd, p.End))
		}
		put(bucketRoles, r.Name, b)
	}
	if err != nil {
		return writeError(err)
	}
	return nil
}
