package cli

import (
	"context"
	"strconv"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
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

// autoCompactionsByKeyspace returns each keyspace's automatic compaction setting. It returns nil if
// the user is not an admin.
func autoCompactionsByKeyspace(ctx context.Context, db *client.Client) (map[kv.KeyspaceID]kv.AutoCompaction, error) {
	all, err := db.Admin().AutoCompactions(ctx)
	if kv.KindOf(err) == kv.Denied {
		return nil, nil
	}
	byID := map[kv.KeyspaceID]kv.AutoCompaction{}
	for _, x := range all {
		byID[x.Keyspace] = x.Keep
	}
	return byID, err
}
