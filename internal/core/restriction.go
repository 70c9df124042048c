package core

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/kvd-db/kvd/kv"
)

// limitMax keeps sums of limits from overflowing.
const limitMax = 1 << 50

// restrict changes some fields of the restriction of a user or a keyspace. The nodes enforce the
// limits, and the core enforces the protection.
type restrict struct {
	kv.Restriction
	Fields byte // the fields that change
}

// The bits of restrict.Fields are stored in the log.
const (
	restrictRequests byte = 1 << iota
	restrictBytes
	restrictConnections
	restrictProtected
)

func (*restrict) kind() kind { return kindRestrict }

func (c *restrict) appendBody(b []byte) []byte {
	return appendRestriction(append(b, c.Fields), c.Restriction)
}

func (c *restrict) decodeBody(d *kv.Decoder) {
	c.Fields = d.Byte()
	c.Restriction = decodeRestriction(d)
}

func (c *restrict) apply(s *state) result {
	if _, ok := s.user(c.User); c.User != "" && !ok {
		return result{err: kv.Errorf(kv.NotFound, "user %q does not exist; list the users with kvcli user list",
			c.User)}
	}
	k, ok := s.keyspace(c.Keyspace)
	if c.User == "" && (!ok || k.dropped()) {
		return result{err: kv.Errorf(kv.NotFound, "keyspace %d does not exist", c.Keyspace)}
	}
	if s.protectedByDefault(k) && c.Fields&restrictProtected == 0 {
		return result{} // it has no limits, and an empty record would lift the protection
	}
	r := s.restrictions[restrictionKey(c.User, c.Keyspace)]
	r.User = c.User
	r.Keyspace = c.Keyspace
	if c.Fields&restrictRequests != 0 {
		r.Requests = c.Requests
	}
	if c.Fields&restrictBytes != 0 {
		r.Bytes = c.Bytes
	}
	if c.Fields&restrictConnections != 0 {
		r.Connections = c.Connections
	}
	if c.Fields&restrictProtected != 0 {
		r.Protected = c.Protected
	}
	s.putRestriction(r)
	return result{}
}

// protectedByDefault reports whether a keyspace is protected unless it has a restriction record that
// says otherwise (rule Q12). The default is not stored, so that kvcli can tell it from an
// administrator's choice, and backups do not copy it.
func (s *state) protectedByDefault(k keyspaceRecord) bool {
	return k.Own() && !k.dropped() && s.version >= sinceGuards
}

// checkUnprotected returns an error if a keyspace must not be dropped.
func (s *state) checkUnprotected(k keyspaceRecord) *kv.Error {
	remedy := fmt.Sprintf("to drop it anyway, first run kvcli keyspace set %s --protect=false", k.Name)
	r, chosen := s.restrictions[restrictionKey("", k.ID)]
	switch {
	case r.Protected:
		return kv.Errorf(kv.Invalid, "keyspace %q is protected from a drop; %s", k.Name, remedy)
	case !chosen && s.protectedByDefault(k):
		return (&kv.Error{Kind: kv.Invalid, What: kv.InternalKeyspaceRule}).WithMessage(
			"keyspace %q is internal to kvd and protected from a drop, because the other keyspaces depend on it",
			k.Name).WithRemedy("; %s", remedy)
	}
	return nil
}

// describe returns the text of the event for this change.
func (c *restrict) describe(s *state) string {
	r, who := s.restrictions[restrictionKey(c.User, c.Keyspace)], fmt.Sprintf("user %q", c.User)
	if k, _ := s.keyspace(c.Keyspace); c.User == "" {
		who = fmt.Sprintf("keyspace %q (protected: %t)", k.Name, r.Protected)
	}
	return fmt.Sprintf("%s is limited to %d requests/s, %d bytes/s and %d connections, where 0 means no limit",
		who, r.Requests, r.Bytes, r.Connections)
}

func restrictionKey(user string, keyspace kv.KeyspaceID) string {
	return idKey(prefixRestriction, keyspace) + user
}

// putRestriction stores a restriction, or deletes the record if r equals the default.
func (s *state) putRestriction(r kv.Restriction) {
	key := restrictionKey(r.User, r.Keyspace)
	k, _ := s.keyspace(r.Keyspace)
	switch old, exists := s.restrictions[key]; {
	case r == kv.Restriction{User: r.User, Keyspace: r.Keyspace} && !s.protectedByDefault(k):
		if exists {
			delete(s.restrictions, key)
			s.del(key)
		}
	case r != old || !exists:
		s.restrictions[key] = r
		s.put(key, appendRestriction([]byte{valueFormat}, r))
	}
}

func (s *state) loadRestriction(key string, d *kv.Decoder) {
	d.Format(valueFormat)
	r := decodeRestriction(d)
	s.restrictions[key] = r
	if key != restrictionKey(r.User, r.Keyspace) {
		d.Fail("the record belongs to user %q and keyspace %d", r.User, r.Keyspace)
	}
}

func (s *state) restrictionList() (all []kv.Restriction) {
	for _, key := range sortedKeys(s.restrictions) {
		all = append(all, s.restrictions[key])
	}
	return all
}

func appendRestriction(b []byte, r kv.Restriction) []byte {
	b = kv.AppendBytes(b, []byte(r.User))
	for _, n := range []int64{int64(r.Keyspace), r.Requests, r.Bytes, r.Connections} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	if r.Protected {
		return append(b, 1)
	}
	return append(b, 0)
}

func decodeRestriction(d *kv.Decoder) kv.Restriction {
	return kv.Restriction{
		User:        d.String(kv.UserNameBytesMax),
		Keyspace:    kv.KeyspaceID(d.Uvarint(math.MaxUint32)),
		Requests:    int64(d.Uvarint(limitMax)),
		Bytes:       int64(d.Uvarint(limitMax)),
		Connections: int64(d.Uvarint(limitMax)),
		Protected:   d.Uvarint(1) == 1,
	}
}

// planRestriction validates a request and converts it to a command.
func (ar *adminRequests) planRestriction(r *kv.RestrictionChange) (*restrict, *kv.Error) {
	k, exists := ar.state.keyspaceNamed(r.Keyspace)
	c := &restrict{Restriction: kv.Restriction{User: r.User, Keyspace: k.ID}}
	if r.Requests != nil {
		c.Requests = *r.Requests
		c.Fields |= restrictRequests
	}
	if r.Bytes != nil {
		c.Bytes = *r.Bytes
		c.Fields |= restrictBytes
	}
	if r.Connections != nil {
		c.Connections = *r.Connections
		c.Fields |= restrictConnections
	}
	if r.Protected != nil {
		c.Protected = *r.Protected
		c.Fields |= restrictProtected
	}
	var err *kv.Error
	switch highest := max(c.Requests, c.Bytes, c.Connections); {
	case (r.User == "") == (r.Keyspace == ""):
		err = kv.Errorf(kv.Invalid, "a restriction must name either a user or a keyspace")
	case min(c.Requests, c.Bytes, c.Connections) < 0 || highest > limitMax:
		err = kv.Errorf(kv.Invalid, "a limit must be between 1 and %d, or 0 for none", int64(limitMax))
	case r.User == kv.UserAdmin:
		err = kv.Errorf(kv.Invalid, "user %q is built in and cannot be limited; give the application a user of its own",
			r.User)
	case r.User != "" && c.Protected:
		err = kv.Errorf(kv.Invalid, "only a keyspace can be protected")
	case r.User != "":
		err = kv.CheckUserName(r.User)
	case !exists:
		err = noKeyspace(r.Keyspace)
	case highest > 0 && (k.Scheme != kv.SchemeRevisioned || k.Own()):
		err = kv.Errorf(kv.Invalid, "keyspace %q has no etcd clients to limit; limit its users with kvcli user limit",
			k.Name)
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}
