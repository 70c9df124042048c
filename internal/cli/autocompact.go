package cli

import (
	"context"
	"strconv"

	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/store"
	"github.com/kvd-db/kvd/internal/units"
	"github.com/kvd-db/kvd/kv"
)

const noAutoCompaction = "off"

func parseAutoCompaction(s string) (keep kv.AutoCompaction, _ error) {
	if s == noAutoCompaction {
		return keep, nil
	}
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		keep.Revisions = n
	} else if d, err := units.ParseDuration(s); err == nil {
		keep.Age = d
	}
	if keep.Off() || keep.Check() != nil {
		return keep, usage("--auto-compact %q: must be a duration of at least 1s (such as 1h), a number of revisions (such as 10000), or %s", s, noAutoCompaction)
	}
	return keep, nil
}

func autoCompactionField(keep kv.AutoCompaction) output.Field {
	text := keep.String()
	if keep.Age != 0 && keep.Revisions == 0 {
		text = retentionText(keep.Age)
	}
	return output.Field{Name: "auto_compact", Value: text}
}

func setAutoCompaction(ctx context.Context, s store.Store, keyspace string, keep kv.AutoCompaction) error {
	c, ok := s.(store.Compactor)
	if !ok {
		return kv.Errorf(kv.TooNew, "this store does not support automatic compaction")
	}
	return c.SetAutoCompaction(ctx, keyspace, keep)
}

// autoCompactionsByKeyspace returns each keyspace's automatic compaction setting. It returns nil if
// the user is not an admin or the cluster runs the first release.
func autoCompactionsByKeyspace(ctx context.Context, s store.Store) (map[kv.KeyspaceID]kv.AutoCompaction, error) {
	c, ok := s.(store.Compactor)
	if !ok {
		return nil, nil
	}
	all, err := c.AutoCompactions(ctx)
	if k := kv.KindOf(err); k == kv.Denied || k == kv.TooNew {
		return nil, nil
	}
	byID := map[kv.KeyspaceID]kv.AutoCompaction{}
	for _, x := range all {
		byID[x.Keyspace] = x.Keep
	}
	return byID, err
}
