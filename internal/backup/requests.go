package backup

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// kv.KeyspaceRequests has a record for each idempotency key (package api). Its value is the hash of the
// request, or empty, and its version is the commit timestamp of the request.

func (k *keyspace) holdsRequests() bool {
	return k.Name == kv.KeyspaceRequests && k.Scheme == kv.SchemeHash
}

func (s source) holdsRequests() bool { return s.from.top().holdsRequests() }

// planRequests leaves out the records of idempotency keys, unless all their writes are restored. A record
// without its write would swallow the retry (rule N15).
func (r *restorer) planRequests(c *Chain) {
	if !r.isNew || !c.whole() {
		r.targets = slices.DeleteFunc(r.targets, (*target).holdsRequests)
	}
	if r.Users != UsersOnly && slices.ContainsFunc(c.newest.Keyspaces, (*keyspace).holdsRequests) &&
		!slices.ContainsFunc(r.targets, (*target).holdsRequests) {
		r.notef("warning: idempotency keys are restored only with all keyspaces into a new cluster, " +
			"so a request that is repeated within an hour of its first attempt may be applied again")
	}
}

// requestValue returns the value with which the record of an idempotency key is restored. The record gets a
// new version, so the commit timestamp follows the hash. Nodes of release 0.6.0 accept only the hash.
func (x *record) requestValue(indexed bool) []byte {
	switch {
	case indexed:
		return x.Value[:min(len(x.Value), sha256.Size)]
	case len(x.Value) == sha256.Size:
		return binary.BigEndian.AppendUint64(slices.Clip(x.Value), uint64(x.written))
	}
	return x.Value // it is empty, or was restored before
}
