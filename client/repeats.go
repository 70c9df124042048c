package client

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"
)

const (
	// conflictsUnreported is the number of conflicts after which Update first warns. A transaction
	// that takes turns on a hot key claims it after one or two, and then rarely loses again.
	conflictsUnreported = 8
	// conflictWarningsEvery keeps the warnings of a client's transactions from flooding its log.
	conflictWarningsEvery = 10 * time.Second
)

// repeats counts the conflicts of an Update that has no deadline. Such a call would otherwise retry
// forever without a sign, for example if its function writes a key that it has read, but through the
// Client instead of the Tx.
type repeats struct {
	conflicts int
	reported  int // the value of conflicts at the last warning
}

// warnOfRepeats records a failed attempt that will be retried. It warns after conflictsUnreported
// conflicts, and again whenever their number has grown tenfold.
func (r *run) warnOfRepeats(ctx context.Context, a *attempt, err error) {
	conflict, ok := errors.AsType[*ConflictError](err)
	if _, ends := ctx.Deadline(); ends || !ok || ctx.Err() != nil {
		return
	}
	n := &r.repeats
	n.conflicts++
	if n.conflicts < max(conflictsUnreported, 10*n.reported) || !r.client.warnings.allow() {
		return
	}
	n.reported = n.conflicts
	// An abort has no key, so the key is that of the last conflict that had one.
	keyspace, key := r.client.keyspace, conflict.Key
	for _, ks := range a.view.known() {
		if ks.ID == r.losses.key.Keyspace() {
			keyspace, key = ks.Name, ks.UserKey(r.losses.key)
		}
	}
	cmp.Or(r.client.log, slog.Default()).WarnContext(ctx, "a transaction without a deadline keeps conflicting",
		"keyspace", keyspace, "key", string(key), "conflicts", n.conflicts,
		"elapsed", time.Since(r.began).Round(time.Millisecond), "tag", r.settings.tag, "error", err,
		"remedy", "check that its function writes this key only through the Tx, and set a deadline or WithMaxAttempts")
}

// conflictWarnings limits the rate of a client's warnings about conflicts.
type conflictWarnings struct {
	mu   sync.Mutex
	last time.Time
}

func (w *conflictWarnings) allow() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.last) < conflictWarningsEvery {
		return false
	}
	w.last = time.Now()
	return true
}
