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

// UserAdmin is the user that every cluster has. It may do everything, and cannot be dropped.
const UserAdmin = "admin"

// CheckUserName takes any name that can be shown: those of certificates are chosen elsewhere.
func CheckUserName(name string) *Error {
	if len(name) > UserNameBytesMax {
		return LimitError("the length of a user's name", UserNameBytesMax, int64(len(name)), "choose a shorter one")
	}
	hidden := func(r rune) bool { return !unicode.IsPrint(r) }
	if name == "" || name != strings.TrimSpace(name) || !utf8.ValidString(name) || strings.ContainsFunc(name, hidden) {
		return Errorf(Invalid, "user name %q: a name is made of printable characters, with no blank at either end", name)
	}
	return nil
}

// Verb is what a grant allows. Numbers are durable.
type Verb uint8

// The verbs. Each includes those before it: a conditional write tells values anyway.
const (
	VerbRead  Verb = 1
	VerbWrite Verb = 2
	VerbAdmin Verb = 3 // everything, in all keyspaces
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

// Grant is something that a user may do.
type Grant struct {
	Verb     Verb
	Keyspace KeyspaceID // 0 with VerbAdmin. By its id, so a new keyspace of an old name begins without users
	Prefix   []byte     // of users' keys; empty: all
}

// TokenHash is all that a cluster keeps of a token. Tokens are random and long, so a fast hash will do.
type TokenHash [sha256.Size]byte

// HashToken is the hash of a token.
func HashToken(token string) TokenHash { return sha256.Sum256([]byte(token)) }

// ID names a token without giving it away.
func (h TokenHash) ID() string { return hex.EncodeToString(h[:4]) }

// User is whoever shows a certificate of that name, or one of the tokens.
type User struct {
	Name   string
	Grants []Grant
	Tokens []TokenHash // the oldest first
}

// Policy is who may do what, as the core has decided it. Each node has a copy, which is read only.
type Policy struct {
	Serial    uint64     // a newer policy has a higher one
	Users     []User     // by name; UserAdmin is one of them
	Keyspaces []Keyspace // all, by id
}

// User is the user of a name.
func (p *Policy) User(name string) (User, bool) {
	i, ok := slices.BinarySearchFunc(p.Users, name, func(u User, name string) int { return cmp.Compare(u.Name, name) })
	if !ok {
		return User{}, false
	}
	return p.Users[i], true
}

// KeyspaceName is the name of a keyspace; "" if there is none of that id.
func (p *Policy) KeyspaceName(id KeyspaceID) string {
	i, ok := slices.BinarySearchFunc(p.Keyspaces, id, func(k Keyspace, id KeyspaceID) int { return cmp.Compare(k.ID, id) })
	if !ok {
		return ""
	}
	return p.Keyspaces[i].Name
}
