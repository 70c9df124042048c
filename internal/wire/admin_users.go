package wire

import (
	"context"
	"math"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

func callPolicy(
	ctx context.Context, c kvpb.AdminClient, q *kv.PolicyRequest, opts []grpc.CallOption,
) (*kvpb.PolicyResponse, error) {
	switch {
	case q.User != nil && !utf8.ValidString(q.User.Name+" "+q.User.Keyspace+" "+q.User.TokenID):
		return nil, kv.Errorf(kv.Invalid, "user %q, keyspace %q: names and token IDs must be valid UTF-8", q.User.Name, q.User.Keyspace)
	case q.User != nil:
		return c.ChangeUser(ctx, UserChangeMessage(q.User), opts...)
	case q.Quota != nil:
		return c.SetQuota(ctx, &kvpb.SetQuotaRequest{Keyspace: q.Quota.Keyspace, BytesMax: q.Quota.BytesMax}, opts...)
	case q.EtcdAuth != nil:
		return c.ChangeEtcdAuth(ctx, &kvpb.ChangeEtcdAuthRequest{Change: kv.AppendEtcdAuthChange(nil, q.EtcdAuth)},
			opts...)
	case q.Restrict != nil && !utf8.ValidString(q.Restrict.User+" "+q.Restrict.Keyspace):
		return nil, kv.Errorf(kv.Invalid, "user %q, keyspace %q: names must be valid UTF-8",
			q.Restrict.User, q.Restrict.Keyspace)
	case q.Restrict != nil:
		x := q.Restrict
		return c.Restrict(ctx,
			&kvpb.RestrictRequest{
				User: x.User, Keyspace: x.Keyspace, Requests: x.Requests, Bytes: x.Bytes,
				Connections: x.Connections, Protected: x.Protected,
			}, opts...)
	case q.Compaction != nil:
		x := q.Compaction
		return c.SetAutoCompaction(ctx,
			&kvpb.SetAutoCompactionRequest{
				Keyspace: x.Keyspace, AgeNanos: int64(x.Keep.Age), Revisions: x.Keep.Revisions,
			}, opts...)
	}
	return c.Policy(ctx, &kvpb.PolicyRequest{Known: q.Known, Enforce: q.Enforce, Former: q.Former}, opts...)
}

// UserChangeMessage converts a kv.UserChange to its protobuf message.
func UserChangeMessage(c *kv.UserChange) *kvpb.ChangeUserRequest {
	return &kvpb.ChangeUserRequest{
		Action: uint32(c.Action), Name: c.Name, Verb: uint32(c.Verb), Keyspace: c.Keyspace,
		Prefix: c.Prefix, TokenHash: c.Token[:], TokenId: c.TokenID,
		AllTokens: c.AllTokens,
	}
}

// UserChangeOf is the inverse of UserChangeMessage.
func UserChangeOf(m *kvpb.ChangeUserRequest) *kv.UserChange {
	return &kv.UserChange{
		Action: kv.UserAction(min(m.GetAction(), math.MaxUint8)), Name: m.GetName(), Verb: verbOf(m.GetVerb()),
		Keyspace: m.GetKeyspace(), Prefix: m.GetPrefix(), Token: tokenHashOf(m.GetTokenHash()), TokenID: m.GetTokenId(),
		AllTokens: m.GetAllTokens(),
	}
}

func verbOf(v uint32) kv.Verb { return kv.Verb(min(v, math.MaxUint8)) }

// tokenHashOf returns b as a TokenHash, or the zero hash if b has the wrong length.
func tokenHashOf(b []byte) (h kv.TokenHash) {
	if len(b) == len(h) {
		copy(h[:], b)
	}
	return h
}

// PolicyMessage converts a kv.PolicyAnswer to its protobuf message.
func PolicyMessage(a *kv.PolicyAnswer) *kvpb.PolicyResponse {
	m := &kvpb.PolicyResponse{}
	if p := a.Policy; p != nil {
		m.Serial = p.Serial
		m.Keyspaces = keyspaceMessages(p.Keyspaces)
		for _, u := range p.Users {
			m.Users = append(m.Users, userMessage(u))
		}
		for _, r := range p.Restrictions {
			m.Restrictions = append(m.Restrictions, restrictionMessage(r))
		}
		for i := range p.Etcd {
			m.EtcdAuth = append(m.EtcdAuth, kv.AppendKeyspaceEtcdAuth(nil, &p.Etcd[i]))
		}
	}
	for _, q := range a.Quotas {
		m.Quotas = append(m.Quotas, &kvpb.Quota{
			Keyspace: uint32(q.Keyspace), BytesMax: q.BytesMax, Bytes: q.Bytes, Partition: uint64(q.Partition),
		})
	}
	for _, c := range a.Compactions {
		m.Compactions = append(m.Compactions, &kvpb.AutoCompaction{
			Keyspace: uint32(c.Keyspace), AgeNanos: int64(c.Keep.Age), Revisions: c.Keep.Revisions,
		})
	}
	for _, n := range a.Behind {
		m.Behind = append(m.Behind, uint64(n))
	}
	return m
}

// PolicyOf is the inverse of PolicyMessage.
func PolicyOf(m *kvpb.PolicyResponse) *kv.PolicyAnswer {
	a := &kv.PolicyAnswer{}
	if m.GetSerial() != 0 {
		a.Policy = &kv.Policy{Serial: m.GetSerial(), Keyspaces: keyspacesOf(m.GetKeyspaces())}
		for _, u := range m.GetUsers() {
			a.Policy.Users = append(a.Policy.Users, userOf(u))
		}
		for _, r := range m.GetRestrictions() {
			a.Policy.Restrictions = append(a.Policy.Restrictions, restrictionOf(r))
		}
		for _, record := range m.GetEtcdAuth() {
			a.Policy.Etcd = append(a.Policy.Etcd, etcdAuthOf(record))
		}
	}
	for _, q := range m.GetQuotas() {
		a.Quotas = append(a.Quotas, kv.Quota{
			Keyspace: kv.KeyspaceID(q.GetKeyspace()), BytesMax: q.GetBytesMax(),
			Bytes: q.GetBytes(), Partition: kv.PartitionID(q.GetPartition()),
		})
	}
	for _, c := range m.GetCompactions() {
		keep := kv.AutoCompaction{Age: time.Duration(c.GetAgeNanos()), Revisions: c.GetRevisions()}
		a.Compactions = append(a.Compactions,
			kv.KeyspaceCompaction{Keyspace: kv.KeyspaceID(c.GetKeyspace()), Keep: keep})
	}
	for _, n := range m.GetBehind() {
		a.Behind = append(a.Behind, kv.NodeID(n))
	}
	return a
}

// etcdAuthOf decodes a record. A malformed one admits nobody, so that it cannot open its keyspace.
func etcdAuthOf(record []byte) kv.KeyspaceEtcdAuth {
	d := kv.NewDecoder("etcd auth record", record)
	k := d.KeyspaceEtcdAuth()
	if d.Finish() != nil {
		k.Auth = kv.EtcdAuth{Enabled: true}
	}
	return k
}

func userMessage(u kv.User) *kvpb.User {
	m := &kvpb.User{Name: u.Name}
	for _, g := range u.Grants {
		m.Grants = append(m.Grants, &kvpb.Grant{Verb: uint32(g.Verb), Keyspace: uint32(g.Keyspace), Prefix: g.Prefix})
	}
	for _, t := range u.Tokens {
		m.TokenHashes = append(m.TokenHashes, t[:])
	}
	return m
}

func userOf(m *kvpb.User) kv.User {
	u := kv.User{Name: m.GetName()}
	for _, g := range m.GetGrants() {
		u.Grants = append(u.Grants, kv.Grant{
			Verb: verbOf(g.GetVerb()), Keyspace: kv.KeyspaceID(g.GetKeyspace()), Prefix: g.GetPrefix(),
		})
	}
	for _, t := range m.GetTokenHashes() {
		u.Tokens = append(u.Tokens, tokenHashOf(t))
	}
	return u
}
