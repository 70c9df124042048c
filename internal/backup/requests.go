package backup

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/kvd-db/kvd/internal/router"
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

// rehashes reports whether a client has created the keyspace of the records with other buckets than the backup's.
func (t *target) rehashes() bool { return t.holdsRequests() && t.Partitions != t.from.top().Buckets }

// rehashed returns the records with the keys that they have in the cluster.
func (t *target) rehashed(records []record) []record {
	if !t.rehashes() {
		return records
	}
	records = slices.Clone(records)
	for i := range records {
		records[i].Key = stripKeyspace(t.FullKey(t.UserKey(kv.MakeKey(t.ID, records[i].Key))))
	}
	return records
}

// compareRehashed is like compare, but reads the keys by name, because they are in another order in the cluster.
func (r *restorer) compareRehashed(ctx context.Context, p piece, onMissing func([]record) error) error {
	b := batch{restorer: r, onMissing: func(all []record) error {
		var keys []kv.Key
		for _, x := range p.rehashed(all) {
			keys = append(keys, kv.MakeKey(p.ID, x.Key))
		}
		found, err := retry(ctx, r.cluster, func(ctx context.Context) ([]router.Found, *kv.Error) {
			found, _, err := r.router.ReadMany(ctx, keys, router.From{}, nil)
			return found, err
		})
		var absent []record
		for i := range found {
			if found[i].Ok {
				r.advance(1, all[i].size())
			} else {
				absent = append(absent, all[i])
			}
		}
		if err != nil || len(absent) == 0 {
			return err
		}
		return onMissing(absent)
	}}
	if err := forEach(p.wanted(ctx), func(x *record) error {
		if x.deleted {
			return nil
		}
		return b.add(ctx, x, false)
	}); err != nil {
		return err
	}
	return b.flush(ctx)
}
