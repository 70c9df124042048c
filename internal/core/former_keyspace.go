package core

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Limits on the former keyspaces that the core remembers. The oldest records are removed first.
const (
	formerMax      = 256
	formerBytesMax = 8 << 20
)

// formerKeyspace holds the grants, the quota and the etcd users that a keyspace had when it was
// dropped. A restore reads them, because a backup cannot tell which of its grants were revoked later.
// The next keyspace of that name can inherit the etcd users (rule Q11).
// The slices are replaced, never modified in place.
type formerKeyspace struct {
	kv.Keyspace
	quota int64
	users []kv.User // each with only its grants on the keyspace
	etcd  kv.EtcdAuth
}

func (f *formerKeyspace) encode() []byte {
	b := binary.AppendUvarint(kv.AppendKeyspace([]byte{valueFormat}, f.Keyspace), uint64(f.quota))
	b = binary.AppendUvarint(kv.AppendEtcdAuth(b, &f.etcd), uint64(len(f.users)))
	for _, u := range f.users {
		b = appendUser(kv.AppendString(b, u.Name), u)
	}
	return b
}

func decodeFormer(d *kv.Decoder) formerKeyspace {
	f := formerKeyspace{Keyspace: d.Keyspace(), quota: int64(d.Uvarint(math.MaxInt64)), etcd: d.EtcdAuth()}
	for range d.Count(kv.UsersMax, 4) {
		f.users = append(f.users, decodeUser(d, d.String(kv.UserNameBytesMax)))
	}
	return f
}

// rememberKeyspace saves the record of a keyspace that is being dropped. It replaces the record of
// an earlier keyspace with the same name.
func (s *state) rememberKeyspace(k kv.Keyspace) {
	if s.version < sinceFormerKeyspaces {
		return
	}
	f := formerKeyspace{Keyspace: k, quota: s.quotas[k.ID], etcd: s.etcdAuth[k.ID].Auth}
	for _, name := range sortedKeys(s.users) {
		grants := without(s.users[name].Grants, func(g kv.Grant) bool { return g.Keyspace != k.ID })
		if len(grants) > 0 {
			f.users = append(f.users, kv.User{Name: name, Grants: grants})
		}
	}
	// The new record always stays. The others are counted from the newest, so those beyond a limit
	// are the oldest.
	next, kept, size := uint64(1), 1, len(f.encode())
	for _, seq := range slices.Backward(sortedKeys(s.former)) {
		old := s.former[seq]
		next = max(next, seq+1)
		if old.Name != k.Name {
			kept, size = kept+1, size+len(old.encode())
		}
		if old.Name == k.Name || kept > formerMax || size > formerBytesMax {
			delete(s.former, seq)
			s.del(idKey(prefixFormer, seq))
		}
	}
	s.putFormer(next, f)
}

func (s *state) putFormer(seq uint64, f formerKeyspace) {
	s.former[seq] = f
	s.put(idKey(prefixFormer, seq), f.encode())
}

// revokeFormer applies a user's removal, or the revocation of a grant, to the former keyspaces. A
// revocation applies to the former keyspace with the same name.
func (s *state) revokeFormer(c *changeUser) {
	live, _ := s.keyspace(c.Grant.Keyspace)
	for _, seq := range sortedKeys(s.former) {
		f := s.former[seq]
		i := slices.IndexFunc(f.users, func(u kv.User) bool { return u.Name == c.Name })
		switch {
		case i >= 0 && c.Action == kv.UserDrop:
			f.users = slices.Concat(f.users[:i], f.users[i+1:])
		case i >= 0 && c.Action == kv.UserRevoke && f.Name == live.Name:
			f.users = slices.Clone(f.users)
			revoked := kv.Grant{Verb: c.Grant.Verb, Keyspace: f.ID, Prefix: c.Grant.Prefix}
			f.users[i].Grants = without(f.users[i].Grants, sameGrant(revoked))
		default:
			continue
		}
		s.putFormer(seq, f)
	}
}

// formerNamed returns the last dropped keyspace that had a name.
func (r *policyRecords) formerNamed(name string) (formerKeyspace, bool) {
	for _, seq := range sortedKeys(r.former) {
		if f := r.former[seq]; f.Name == name {
			return f, true
		}
	}
	return formerKeyspace{}, false
}

// formerPolicy responds to PolicyRequest.Former.
func (s *state) formerPolicy(name string) *kv.AdminResponse {
	a := &kv.PolicyAnswer{Policy: &kv.Policy{Serial: uint64(s.revision)}}
	if f, ok := s.formerNamed(name); ok {
		a.Policy.Keyspaces = []kv.Keyspace{f.Keyspace}
		a.Policy.Users = f.users
		a.Policy.Etcd = []kv.KeyspaceEtcdAuth{{Keyspace: f.ID, Auth: f.etcd}}
		if f.quota != 0 {
			a.Quotas = []kv.Quota{{Keyspace: f.ID, BytesMax: f.quota}}
		}
	}
	return &kv.AdminResponse{Policy: a}
}

// recreateKeyspace creates a keyspace under the name of a dropped one (rule Q9).
type recreateKeyspace struct {
	createKeyspace
	At kv.Timestamp
}

func (*recreateKeyspace) kind() kind { return kindRecreateKeyspace }

func (c *recreateKeyspace) appendBody(b []byte) []byte {
	return binary.BigEndian.AppendUint64(c.createKeyspace.appendBody(b), uint64(c.At))
}

func (c *recreateKeyspace) decodeBody(d *kv.Decoder) {
	c.createKeyspace.decodeBody(d)
	c.At = kv.Timestamp(d.Uint64())
}

func (c *recreateKeyspace) apply(s *state) result { return c.create(s, c.At) }

// stampIfReused adds a timestamp to the creation of a keyspace whose name may have been used
// before.
//
// Reads below that timestamp are rejected. They would otherwise find the keyspace empty at a time
// when its predecessor had keys (rule Q9). Once the list of former keyspaces is full, a name
// without a record may have been forgotten, so it gets a timestamp too.
func (ar *adminRequests) stampIfReused(c *createKeyspace) (command, *kv.Error) {
	_, reused := ar.state.formerNamed(c.Name)
	// kvd creates its own keyspaces at their first use, and readers rely on their empty past.
	unknown := len(ar.state.former) >= formerMax && !(kv.Keyspace{Name: c.Name, Scheme: c.Scheme}).Own()
	if !reused && !unknown || c.Scheme == kv.SchemeRevisioned && ar.state.version < kv.VersionSafeDefaults {
		return c, nil
	}
	// The timestamp's milliseconds become the first revision (rule R40). They stand still while they are
	// ahead of the clock, as after an election, so two keyspaces could get the same ones.
	early := c.Scheme == kv.SchemeRevisioned && ar.oracle.lead() > 0
	// With a slow disk, the clock can stay ahead of the limit for timestamps.
	at, ok := ar.oracle.allocate(1, min(ar.oracle.now(), ar.oracle.limit-2))
	if !ok || early {
		return nil, kv.Errorf(kv.Unavailable,
			"the core's leader cannot allocate a timestamp for keyspace %q yet", c.Name).
			WithRemedy("; try again")
	}
	if !reused {
		at = ar.forgottenBefore(at)
	}
	return &recreateKeyspace{createKeyspace: *c, At: at}, nil
}

// forgottenBefore returns a timestamp, at most now, that follows the drop of every keyspace whose
// record was removed. An early one rejects fewer reads, so it is the time at which this leader
// first saw the oldest remaining record.
func (ar *adminRequests) forgottenBefore(now kv.Timestamp) kv.Timestamp {
	kept := sortedKeys(ar.state.former)
	seen := make(map[uint64]kv.Timestamp, len(kept))
	for _, seq := range kept {
		seen[seq] = cmp.Or(ar.formerSeen[seq], now)
	}
	ar.formerSeen = seen
	return seen[kept[0]]
}
