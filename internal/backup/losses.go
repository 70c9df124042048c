package backup

import (
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// losef records that the operation leaves out or alters something that the user has asked for. That
// is only a warning if the user has accepted it (rule N13).
func (r *run) losef(format string, args ...any) {
	if r.AcceptLoss {
		r.notef("warning: "+format, args...)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if text := fmt.Sprintf(format, args...); !slices.Contains(r.losses, text) {
		r.losses = append(r.losses, text)
	}
}

// checkLosses returns an error if a loss was recorded. No worker may be running.
func (r *run) checkLosses(remedy string) error {
	if len(r.losses) == 0 {
		return nil
	}
	return kv.Errorf(kv.Limit, "%s; %s", joinLimited(r.losses), remedy)
}
