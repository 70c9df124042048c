package client

import (
	"context"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// ReportBackup tells the cluster that a backup of all its keyspaces can be restored up to a
// timestamp. Status shows the newest such point. kvcli backup calls it; other backup tools may too.
func (a *Admin) ReportBackup(ctx context.Context, r kv.BackupReport) error {
	// A path may hold any bytes, but a protobuf string may not.
	r.Destination = strings.ToValidUTF8(r.Destination, "\uFFFD")
	_, err := a.ask(ctx, "", &kv.AdminRequest{Status: &kv.StatusQuery{Backup: &r}})
	return err
}
