package backup

import (
	"context"
	"math"

	"github.com/kvd-db/kvd/internal/hold"
	"github.com/kvd-db/kvd/kv"
)

// autoCompaction returns a keyspace's automatic compaction setting. It returns off if the user is
// not an admin or the cluster runs the first release.
func (c cluster) autoCompaction(ctx context.Context, id kv.KeyspaceID) (off kv.AutoCompaction, _ error) {
	a, err := c.admin(ctx, &kv.AdminRequest{Policy: &kv.PolicyRequest{Known: math.MaxUint64}})
	if k := kv.KindOf(err); k == kv.Denied || k == kv.TooNew {
		return off, nil
	} else if err != nil {
		return off, err
	}
	for _, x := range a.Policy.Compactions {
		if x.Keyspace == id {
			return x.Keep, nil
		}
	}
	return off, nil
}

func (c cluster) holdCompaction(ctx context.Context, k kv.Keyspace) (release func()) {
	return hold.Compaction(ctx, func(ctx context.Context, q *kv.Revised) { _, _ = c.router.Revised(ctx, k, q) })
}

// restoreCompaction applies the backup's automatic compaction setting to a keyspace that has none.
// If the cluster rejects it, for example because it is too old, the restore continues with a
// warning.
func (r *restorer) restoreCompaction(ctx context.Context, t *target) error {
	h := t.from.top().History
	if h == nil || h.Keep.Off() {
		return nil
	}
	if own, err := r.autoCompaction(ctx, t.ID); err != nil || !own.Off() {
		return err
	}
	set := &kv.SetAutoCompaction{Keyspace: t.Name, Keep: h.Keep}
	if _, err := r.router.Admin(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{Compaction: set}}); err != nil {
		r.notef("could not set automatic compaction of keyspace %q to %v: %s", t.Name, h.Keep, err.Message)
	}
	return nil
}
