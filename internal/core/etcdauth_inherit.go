package core

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

// createInheriting creates a revisioned keyspace with the etcd users of a dropped one (rule Q11).
// With two commands, its etcd ports would serve anonymous clients in between.
type createInheriting struct {
	createKeyspace
	Replicas int
	Etcd     kv.KeyspaceEtcdAuth // its keyspace ID is 0
	At       kv.Timestamp        // as in recreateKeyspace; 0 before kv.VersionSafeDefaults
	stamped  bool                // At is encoded
}

func (c *createInheriting) kind() kind {
	if c.stamped {
		return kindRecreateInheriting
	}
	return kindCreateInheriting
}

func (c *createInheriting) appendBody(b []byte) []byte {
	b = binary.AppendUvarint(c.createKeyspace.appendBody(b), uint64(c.Replicas))
	b = kv.AppendKeyspaceEtcdAuth(b, &c.Etcd)
	if c.stamped {
		b = binary.BigEndian.AppendUint64(b, uint64(c.At))
	}
	return b
}

func (c *createInheriting) decodeBody(d *kv.Decoder) {
	c.createKeyspace.decodeBody(d)
	c.Replicas = int(d.Uvarint(kv.ReplicasMax))
	c.Etcd = d.KeyspaceEtcdAuth()
	if c.stamped {
		c.At = kv.Timestamp(d.Uint64())
	}
}

func (c *createInheriting) apply(s *state) result {
	etcd := c.Etcd
	if err := s.checkEtcdAuthTotal(&etcd); err != nil {
		err = err.WithMessage("keyspace %q must get the etcd users that it had when it was dropped, but %s",
			c.Name, err.Quote())
		return result{err: err}
	}
	res := withReplicas(&recreateKeyspace{c.createKeyspace, c.At}, c.Replicas).apply(s)
	if res.err == nil {
		etcd.Keyspace = res.keyspace
		s.putEtcdAuth(etcd)
	}
	return res
}

func (c *createInheriting) event() kv.Event {
	return kv.Event{Kind: "user", Text: fmt.Sprintf(
		"keyspace %q is created with the etcd users and roles of its dropped predecessor, and authentication is enabled",
		c.Name)}
}

// planCreation chooses the command that creates a planned keyspace.
func (ar *adminRequests) planCreation(c *createKeyspace, replicas int) (command, *kv.Error) {
	stamped, err := ar.stampIfReused(c)
	if err != nil {
		return nil, err
	}
	former, _ := ar.state.formerNamed(c.Name)
	if former.etcd.Enabled && c.Scheme == kv.SchemeRevisioned {
		etcd := kv.KeyspaceEtcdAuth{TokenKey: ar.newTokenKey(), Auth: former.etcd}
		etcd.Auth.Revision++ // a JWT is valid until the revision increases
		x := &createInheriting{createKeyspace: *c, Replicas: replicas, Etcd: etcd}
		if r, ok := stamped.(*recreateKeyspace); ok {
			x.At = r.At
			x.stamped = true
		}
		return x, nil
	}
	return withReplicas(stamped, replicas), nil
}

// newTokenKey derives a key from Options.Secret. The ID of the next keyspace makes it differ from
// the keys of all keyspaces that have been dropped.
func (ar *adminRequests) newTokenKey() kv.EtcdTokenKey {
	h := hmac.New(sha256.New, ar.env.opts.Secret[:])
	h.Write(binary.BigEndian.AppendUint64(nil, uint64(ar.state.ids.Keyspace)))
	return kv.EtcdTokenKey(h.Sum(nil))
}

// DroppedEtcdAuth holds the etcd users of a dropped keyspace, which its successor will get.
type DroppedEtcdAuth struct {
	Keyspace kv.Keyspace
	Auth     kv.EtcdAuth
}

// awaitingSuccessor returns the dropped keyspaces that had authentication enabled and whose names
// are free, oldest first.
func (s *state) awaitingSuccessor() (all []DroppedEtcdAuth) {
	for _, seq := range sortedKeys(s.former) {
		f := s.former[seq]
		if _, taken := s.names[f.Name]; f.etcd.Enabled && !taken && s.version >= sinceGuards {
			all = append(all, DroppedEtcdAuth{Keyspace: f.Keyspace, Auth: f.etcd})
		}
	}
	return all
}
