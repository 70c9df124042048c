package api

import (
	"cmp"
	"context"
	"slices"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// A keyspace that is dropped and created again keeps its name and gets a new ID. The new one has no
// record of the old keys, so a read of them would seem to be unchanged. Each read therefore returns
// the IDs of its keyspaces, and the commit must have them.

func keyspaceMessages(all ...kv.Keyspace) (messages []*apipb.Keyspace) {
	slices.SortFunc(all, func(a, b kv.Keyspace) int { return cmp.Compare(a.Name, b.Name) })
	for _, ks := range all {
		messages = append(messages, &apipb.Keyspace{Name: ks.Name, Id: uint32(ks.ID)})
	}
	return messages
}

// KeyspaceWithID returns the keyspace with a name, and fails unless it has the given ID.
func KeyspaceWithID(ctx context.Context, r *router.Router, name string, id kv.KeyspaceID) (kv.Keyspace, *kv.Error) {
	ks, err := r.OrdinaryKeyspace(ctx, name)
	if err == nil && ks.ID < id { // the node that returned the ID knows a newer keyspace
		if err = r.Refresh(ctx, name); err == nil {
			ks, err = r.OrdinaryKeyspace(ctx, name)
		}
	}
	if err == nil && ks.ID != id {
		err = kv.Errorf(kv.NotFound, "keyspace %q has the ID %d, not %d, so it was dropped and created again: start over with a new read", name, ks.ID, id)
	}
	return ks, err
}

// checkID enforces the field keyspace_id of a request that has it. The IDs of a name only grow, so
// a read between two successful checks has used the right keyspace.
func (s *Service) checkID(ctx context.Context, request any) error {
	m, ok := request.(interface {
		GetKeyspace() string
		GetKeyspaceId() uint32
	})
	if !ok || m.GetKeyspaceId() == 0 {
		return nil
	}
	if _, err := KeyspaceWithID(ctx, s.router, cmp.Or(m.GetKeyspace(), client.KeyspaceDefault),
		kv.KeyspaceID(m.GetKeyspaceId())); err != nil {
		return err
	}
	return nil
}

// checkListed rejects a commit that does not list the keyspace of one of its reads.
func (t *transaction) checkListed(ctx context.Context) error {
	m, listed := t.request, map[string]bool{}
	for _, k := range m.Keyspaces {
		name := t.keyspaceOf(k.Name)
		if listed[name] {
			continue
		}
		listed[name] = true
		ks, err := t.keyspace(ctx, name)
		if err != nil {
			return err
		}
		if uint32(ks.ID) < k.Id { // the node that served the read knows a newer keyspace
			if err := t.router.Refresh(ctx, name); err != nil {
				return err
			}
		}
	}
	missing := ""
	for _, k := range m.Reads {
		if name := t.keyspaceOf(k.GetKeyspace()); !listed[name] {
			missing = name
		}
	}
	for _, r := range m.Ranges {
		if name := t.keyspaceOf(r.GetKeyspace()); !listed[name] {
			missing = name
		}
	}
	if missing != "" {
		return invalid("the commit has a read of keyspace %q, which is not in its field keyspaces: copy that field from the responses of the reads", missing)
	}
	return nil
}

// pinKeyspaces makes the transaction use the keyspaces that were read, or fails if one is gone.
func (t *transaction) pinKeyspaces(ctx context.Context, tx *client.Tx) error {
	for _, k := range t.request.Keyspaces {
		ks, err := t.delegate.TxKeyspace(ctx, tx, t.keyspaceOf(k.Name))
		if err != nil {
			return err
		}
		if uint32(ks.ID) != k.Id {
			return kv.Errorf(kv.NotFound,
				"keyspace %q was dropped and created again after the transaction read it", ks.Name).
				WithRemedy(", so nothing was written: start a new transaction")
		}
	}
	return nil
}
