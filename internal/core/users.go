package core

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/kv"
)

// changeUser is the command for a kv.UserChange.
type changeUser struct {
	Action  kv.UserAction
	Name    string
	Grant   kv.Grant
	Token   kv.TokenHash
	TokenID string
}

const tokenIDBytes = 8

func (*changeUser) kind() kind { return kindChangeUser }

func (c *changeUser) appendBody(b []byte) []byte {
	b = appendGrant(kv.AppendString(append(b, byte(c.Action)), c.Name), c.Grant)
	return kv.AppendString(append(b, c.Token[:]...), c.TokenID)
}

func (c *changeUser) decodeBody(d *kv.Decoder) {
	c.Action = kv.UserAction(d.Byte())
	if c.Action > kv.UserRevokeToken {
		d.Newer("unknown action %d", c.Action)
	}
	c.Name = d.String(kv.UserNameBytesMax)
	c.Grant = decodeGrant(d)
	c.Token = decodeToken(d)
	c.TokenID = d.String(tokenIDBytes)
}

func (c *changeUser) apply(s *state) result {
	u, exists := s.user(c.Name)
	switch {
	case s.cluster == nil:
		return result{err: notInitialized()}
	case c.Action == kv.UserAdd && exists:
		return result{err: kv.Errorf(kv.Exists, "user %q already exists", c.Name)}
	case c.Action == kv.UserAdd && len(s.users) >= kv.UsersMax:
		return result{err: kv.LimitError("the number of users", kv.UsersMax, int64(len(s.users))+1, "drop one first")}
	case c.Action != kv.UserAdd && !exists:
		return result{err: kv.Errorf(kv.NotFound,
			"user %q does not exist; add it first, or list the users with kvcli user list", c.Name)}
	}
	var err *kv.Error
	switch c.Action {
	case kv.UserAdd:
		s.putUser(kv.User{Name: c.Name})
	case kv.UserDrop:
		delete(s.users, c.Name)
		s.del(prefixUser + c.Name)
		s.putRestriction(kv.Restriction{User: c.Name})
	case kv.UserGrant:
		err = s.grant(u, c.Grant)
	case kv.UserRevoke:
		err = s.revoke(u, c.Grant)
	case kv.UserAddToken:
		err = s.addToken(u, c.Token)
	case kv.UserRevokeToken:
		err = s.revokeToken(u, c.TokenID)
	}
	if err == nil {
		s.revokeFormer(c)
	}
	return result{err: err}
}

// user looks up a user by name. The built-in admin user always exists, but has a record only once a
// token has been added to it.
func (s *state) user(name string) (kv.User, bool) {
	u, ok := s.users[name]
	if !ok && name == kv.UserAdmin {
		return kv.User{Name: name, Grants: []kv.Grant{{Verb: kv.VerbAdmin}}}, true
	}
	return u, ok
}

func sameGrant(a kv.Grant) func(kv.Grant) bool {
	return func(b kv.Grant) bool {
		return a.Verb == b.Verb && a.Keyspace == b.Keyspace && bytes.Equal(a.Prefix, b.Prefix)
	}
}

func (s *state) grant(u kv.User, g kv.Grant) *kv.Error {
	if k, ok := s.keyspace(g.Keyspace); g.Verb != kv.VerbAdmin && (!ok || k.dropped()) {
		return kv.Errorf(kv.NotFound, "keyspace %d does not exist", g.Keyspace)
	}
	if slices.ContainsFunc(u.Grants, sameGrant(g)) {
		return nil
	}
	all := 1
	for _, other := range s.users {
		all += len(other.Grants)
	}
	if all > kv.GrantsMax {
		return kv.LimitError("the total number of grants", kv.GrantsMax, int64(all),
			"replace several grants with one for a shorter prefix")
	}
	u.Grants = append(slices.Clip(u.Grants), g)
	s.putUser(u)
	return nil
}

// revoke removes a grant. It fails if the user does not have that grant, so that an administrator
// who mistypes it does not believe that it was revoked.
func (s *state) revoke(u kv.User, g kv.Grant) *kv.Error {
	if !slices.ContainsFunc(u.Grants, sameGrant(g)) {
		return kv.Errorf(kv.NotFound, "user %q has no grant %s; specify the grant exactly as kvcli user list shows it",
			u.Name, s.describeGrant(g))
	}
	u.Grants = without(u.Grants, sameGrant(g))
	s.putUser(u)
	return nil
}

// dropGrants revokes all grants on a keyspace.
func (s *state) dropGrants(k kv.KeyspaceID) {
	onKeyspace := func(g kv.Grant) bool { return g.Keyspace == k }
	for _, name := range sortedKeys(s.users) {
		if u := s.users[name]; slices.ContainsFunc(u.Grants, onKeyspace) {
			u.Grants = without(u.Grants, onKeyspace)
			s.putUser(u)
		}
	}
}

func (s *state) addToken(u kv.User, t kv.TokenHash) *kv.Error {
	for _, other := range s.users {
		if slices.Contains(other.Tokens, t) {
			return kv.Errorf(kv.Exists, "this token already belongs to a user; generate a new token")
		}
	}
	if len(u.Tokens) >= kv.TokensMax {
		return kv.LimitError("the number of tokens of a user", kv.TokensMax, int64(len(u.Tokens))+1, "revoke one first")
	}
	u.Tokens = append(slices.Clip(u.Tokens), t)
	s.putUser(u)
	return nil
}

func (s *state) revokeToken(u kv.User, id string) *kv.Error {
	matches := func(t kv.TokenHash) bool { return id == "" || t.ID() == id }
	if !slices.ContainsFunc(u.Tokens, matches) {
		return kv.Errorf(kv.NotFound, "user %q has no such token; list the token IDs with kvcli user list", u.Name)
	}
	u.Tokens = without(u.Tokens, matches)
	s.putUser(u)
	return nil
}

// without returns a copy of all that omits the matching elements. It does not modify all, which
// policies that were already handed out may share.
func without[T any](all []T, omit func(T) bool) (kept []T) {
	for _, x := range all {
		if !omit(x) {
			kept = append(kept, x)
		}
	}
	return kept
}

func (s *state) putUser(u kv.User) {
	s.users[u.Name] = u
	s.put(prefixUser+u.Name, appendUser(nil, u))
}

func appendUser(b []byte, u kv.User) []byte {
	b = appendNumber(b, uint64(len(u.Grants)))
	for _, g := range u.Grants {
		b = appendGrant(b, g)
	}
	b = binary.AppendUvarint(b, uint64(len(u.Tokens)))
	for _, t := range u.Tokens {
		b = append(b, t[:]...)
	}
	return b
}

func decodeUser(d *kv.Decoder, name string) kv.User {
	u := kv.User{Name: name}
	d.Format(valueFormat)
	for range d.Count(kv.GrantsMax, 3) {
		u.Grants = append(u.Grants, decodeGrant(d))
	}
	for range d.Count(kv.TokensMax, len(kv.TokenHash{})) {
		u.Tokens = append(u.Tokens, decodeToken(d))
	}
	return u
}

func appendGrant(b []byte, g kv.Grant) []byte {
	return kv.AppendBytes(binary.AppendUvarint(append(b, byte(g.Verb)), uint64(g.Keyspace)), g.Prefix)
}

func decodeGrant(d *kv.Decoder) kv.Grant {
	g := kv.Grant{
		Verb:     kv.Verb(d.Byte()),
		Keyspace: kv.KeyspaceID(d.Uvarint(1<<32 - 1)),
		Prefix:   d.Bytes(kv.GrantPrefixBytesMax),
	}
	if g.Verb > kv.VerbAdmin {
		d.Newer("unknown verb %d", g.Verb)
	}
	return g
}

func decodeToken(d *kv.Decoder) (t kv.TokenHash) {
	for i := range t {
		t[i] = d.Byte()
	}
	return t
}

// planUserChange validates a request and converts it to a command.
func (s *state) planUserChange(r *kv.UserChange) (*changeUser, *kv.Error) {
	c := &changeUser{Action: r.Action, Name: r.Name, Token: r.Token, TokenID: r.TokenID}
	checked := *r
	if s.version < kv.VersionSafeDefaults && r.Action == kv.UserRevokeToken && r.TokenID == "" {
		checked.AllTokens = true // release 0.6.0 neither sends nor forwards that field
	}
	err := cmp.Or(kv.CheckUserName(r.Name), kv.CheckUserChange(&checked))
	switch {
	case err != nil:
	case r.Action < kv.UserAdd || r.Action > kv.UserRevokeToken:
		err = kv.Errorf(kv.Invalid, "unknown user action %d", r.Action)
	case r.Name == kv.UserAdmin && (r.Action == kv.UserDrop || r.Action == kv.UserGrant || r.Action == kv.UserRevoke):
		err = kv.Errorf(kv.Invalid, "user %q is built in and has all permissions; only its tokens can be changed",
			r.Name)
	case r.Action == kv.UserAddToken && r.Token == kv.TokenHash{}:
		err = kv.Errorf(kv.Invalid, "adding a token requires its SHA-256 hash of %d bytes", len(r.Token))
	case r.TokenID != "" && len(r.TokenID) != tokenIDBytes:
		// The value may be the secret token itself, so the error does not quote it.
		err = kv.Errorf(kv.Invalid, "a token ID must have %d characters; list the token IDs with kvcli user list",
			tokenIDBytes)
	case r.Action == kv.UserGrant || r.Action == kv.UserRevoke:
		c.Grant, err = s.planGrant(r)
	}
	return c, err
}

func (s *state) planGrant(r *kv.UserChange) (kv.Grant, *kv.Error) {
	k, exists := s.keyspaceNamed(r.Keyspace)
	var err *kv.Error
	switch {
	case r.Verb < kv.VerbRead || r.Verb > kv.VerbAdmin:
		err = kv.Errorf(kv.Invalid, "unknown verb %d: a grant must be read, write or admin", r.Verb)
	case r.Verb == kv.VerbAdmin && (r.Keyspace != "" || len(r.Prefix) > 0):
		err = kv.Errorf(kv.Invalid,
			"an admin grant applies to the whole cluster; omit the keyspace and prefix, or grant write instead")
	case r.Keyspace == kv.KeyspaceExpiry:
		err = kv.Errorf(kv.Invalid, "keyspace %q needs no grants: any user who can write a key can also set its TTL",
			r.Keyspace)
	case r.Verb != kv.VerbAdmin && !exists:
		err = noKeyspace(r.Keyspace)
	case len(r.Prefix) > kv.GrantPrefixBytesMax:
		err = kv.LimitError("the length of a grant's prefix", kv.GrantPrefixBytesMax, int64(len(r.Prefix)),
			"use a shorter prefix")
	}
	return kv.Grant{Verb: r.Verb, Keyspace: k.ID, Prefix: r.Prefix}, err
}

func (s *state) describeGrant(g kv.Grant) string {
	k, _ := s.keyspace(g.Keyspace)
	switch {
	case g.Verb == kv.VerbAdmin:
		return g.Verb.String()
	case len(g.Prefix) == 0:
		return fmt.Sprintf("%v on keyspace %q", g.Verb, k.Name)
	}
	return fmt.Sprintf("%v on prefix %s of keyspace %q", g.Verb, keytext.Key(g.Prefix), k.Name)
}

// describe returns the text of the event for this change.
func (c *changeUser) describe(s *state) string {
	return fmt.Sprintf("user %q %s", c.Name, map[kv.UserAction]string{
		kv.UserAdd:         "is added",
		kv.UserDrop:        "is dropped",
		kv.UserGrant:       "is granted " + s.describeGrant(c.Grant),
		kv.UserRevoke:      "loses the grant " + s.describeGrant(c.Grant),
		kv.UserAddToken:    "gets the token with ID " + c.Token.ID(),
		kv.UserRevokeToken: "loses tokens: " + cmp.Or(c.TokenID, "all"),
	}[c.Action])
}
