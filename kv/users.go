package kv

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// UserAdmin is the built-in user of every cluster. It has all permissions and cannot be dropped.
const UserAdmin = "admin"

// CheckUserName returns an error unless name is printable, has no surrounding white space, and has
// 1 to UserNameBytesMax bytes. The rule is permissive because names in certificates are chosen
// outside kvd.
func CheckUserName(name string) *Error {
	if len(name) > UserNameBytesMax {
		return LimitError("the length of a user's name", UserNameBytesMax, int64(len(name)), "choose a shorter name")
	}
	hidden := func(r rune) bool { return !unicode.IsPrint(r) }
	if name == "" || name != strings.TrimSpace(name) || !utf8.ValidString(name) || strings.ContainsFunc(name, hidden) {
		return Errorf(Invalid, "invalid user name %q: use printable characters, without leading or trailing spaces", name)
	}
	return nil
}

// Verb is the kind of access that a grant allows. The numbers are stored and must not change.
type Verb uint8

// The verbs. Each includes the preceding ones; write includes read because a conditional write
// reveals values anyway.
const (
	VerbRead  Verb = 1
	VerbWrite Verb = 2
	VerbAdmin Verb = 3 // all operations, in all keyspaces
)

func (v Verb) String() string {
	switch v {
	case VerbRead:
		return "read"
	case VerbWrite:
		return "write"
	case VerbAdmin:
		return "admin"
	}
	return "unknown"
}

// Grant permits a user one kind of access to the keys with a prefix in one keyspace.
type Grant struct {
	Verb Verb
	// Keyspace is 0 for VerbAdmin. Grants refer to the ID, so a keyspace that is recreated under
	// the same name starts without grants.
	Keyspace KeyspaceID
	Prefix   []byte // a prefix of user keys; empty means all keys
}

// TokenHash is the SHA-256 hash of a token, and is all that the cluster stores of it. Tokens are
// long and random, so a fast hash is sufficient.
type TokenHash [sha256.Size]byte

// HashToken returns the hash of a token.
func HashToken(token string) TokenHash { return sha256.Sum256([]byte(token)) }

// ID returns a short identifier of the token that does not reveal it.
func (h TokenHash) ID() string { return hex.EncodeToString(h[:4]) }

// User is an identity with its grants. A client authenticates as the user with a certificate for
// Name, or with one of the tokens.
type User struct {
	Name   string
	Grants []Grant
	Tokens []TokenHash // oldest first
}

// Policy is the access policy: all users and their grants, as decided by the core. Each node has a
// read-only copy.
type Policy struct {
	Serial    uint64     // increases with each change
	Users     []User     // sorted by name; includes UserAdmin
	Keyspaces []Keyspace // all keyspaces, sorted by ID
	// Etcd holds the etcd users and roles of the keyspaces that have any, sorted by keyspace.
	Etcd []KeyspaceEtcdAuth
	// Restrictions lists those of users by name, and then those of keyspaces by ID.
	Restrictions []Restriction
}

// User returns the user with the given name, and whether it exists.
func (p *Policy) User(name string) (User, bool) {
	i, ok := slices.BinarySearchFunc(p.Users, name, func(u User, name string) int { return cmp.Compare(u.Name, name) })
	if !ok {
		return User{}, false
	}
	return p.Users[i], true
}

// KeyspaceName returns the name of a keyspace, or "" if there is no keyspace with that ID.
func (p *Policy) KeyspaceName(id KeyspaceID) string {
	i, ok := slices.BinarySearchFunc(p.Keyspaces, id, func(k Keyspace, id KeyspaceID) int {
		return cmp.Compare(k.ID, id)
	})
	if !ok {
		return ""
	}
	return p.Keyspaces[i].Name
}
