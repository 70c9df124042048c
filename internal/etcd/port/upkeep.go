package port

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Upkeep holds the settings that etcd takes from its command line, and kvd keeps with the keyspace.
type Upkeep struct {
	QuotaBytes int64 // 0 means no limit
	Compaction kv.AutoCompaction
}

// apply stores the settings. It retries while the cluster is unavailable, until ctx is done.
func (u *Upkeep) apply(ctx context.Context, r *router.Router, keyspace string, log hclog.Logger) {
	for _, change := range []*kv.PolicyRequest{
		{Quota: &kv.SetQuota{Keyspace: keyspace, BytesMax: u.QuotaBytes}},
		{Compaction: &kv.SetAutoCompaction{Keyspace: keyspace, Keep: u.Compaction}},
	} {
		for failures := 0; ; failures++ {
			_, err := r.Admin(ctx, "", &kv.AdminRequest{Policy: change})
			if err == nil {
				break
			}
			if err.Kind == kv.Invalid || err.Kind == kv.NotFound {
				log.Error("cannot set the quota or the automatic compaction of the keyspace", "error", err.Message)
				break
			}
			if failures%10 == 1 {
				log.Warn("cannot set the quota or the automatic compaction of the keyspace yet; retrying", "error", err.Message)
			}
			if !r.Wait(ctx, r.Jitter(failures)) {
				return
			}
		}
	}
}
