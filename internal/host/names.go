package host

import (
	"bytes"
	"context"
	"os"
	"time"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/internal/transport/dial"
)

// saveNamesEvery is the interval at which the results of name lookups are compared with the stored ones.
const saveNamesEvery = time.Second

// keepNames stores the results of name lookups whenever they change, until ctx is done. The next start
// uses them if the name server is down.
func (h *Host) keepNames(ctx context.Context, _ *running) {
	if h.options.portless() {
		return
	}
	path := h.dir.File(dial.FileName)
	saved, _ := os.ReadFile(path) // a missing file is written below
	save := func() {
		// A failure is retried and not logged: the log and the engine already report disk problems.
		if b := dial.Export(); b != nil && !bytes.Equal(b, saved) {
			if err := durable.WriteFile(path, b); err == nil {
				saved = b
			}
		}
	}
	save()
	for cadence.Wait(ctx, saveNamesEvery) {
		save()
	}
	save()
}
