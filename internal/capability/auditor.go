package capability

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// Auditor is a backend that logs the administrative changes that users make.
type Auditor interface {
	Audit(ctx context.Context, user, call, request string, err *kv.Error)
}
