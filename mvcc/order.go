package mvcc

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/invariant/interleave"
)

// This file numbers the changes to the store, which are batches and ingestions. The numbers tell a
// view which cache entries it may use (rule S17), and a job whether its view is outdated (rule S18).

// errReplaced rejects a batch whose writes were chosen before a replica was replaced or deleted.
var errReplaced = errors.New("a replica was replaced after the batch's view was opened")

// commit updates the caches for a batch and commits it.
//
// A batch with a basis is checked under the lock that numbers the changes. A replacement therefore
// either has a lower number, and the check sees it, or has a higher one and is ordered after the
// batch. A rejected batch still uses up its number, as a change that does nothing.
func (c *versionCache) commit(b *Batch) error {
	outdated := false
	err := c.numbered(func() error {
		if outdated {
			return nil
		}
		return b.b.Commit(pebble.NoSync)
	}, func(n uint64) {
		outdated = b.basis != nil && b.basis.lastBatch < c.replaced
		if outdated {
			return
		}
		updated := c.write(n, b.b, b.late)
		if !updated {
			c.clear(n)
		}
	})
	if outdated {
		return errReplaced
	}
	return wrapError("committing a batch", err)
}

// replace clears the caches and then calls do, which changes the store without a batch, as an
// ingestion does. It first waits for the earlier batches, which can no longer be rejected.
func (c *versionCache) replace(do func() error) error {
	var number uint64
	return c.numbered(func() error {
		c.await(number - 1)
		return do()
	}, func(n uint64) {
		number = n
		c.clear(n)
	})
}

// numbered gives a change to the store the next number, updates the caches, and calls do, which makes
// the change. Several calls of do may run at once. It returns when the change and all earlier ones are
// visible.
func (c *versionCache) numbered(do func() error, update func(n uint64)) error {
	c.interleave.At(interleave.Writing)
	c.commits.Lock()
	n, failed := c.begun.Add(1), true
	update(n)
	c.commits.Unlock()
	defer func() { // also after a panic, since later changes would wait forever
		// Changes can finish out of order, but visible must not skip one: a view that loads n
		// relies on having every change up to n.
		c.await(n - 1)
		c.commits.Lock()
		defer c.commits.Unlock()
		if failed {
			c.clear(c.begun.Load()) // the store's contents are unknown
		}
		c.visible.Store(n)
		c.advanced.Broadcast()
	}()
	c.interleave.At(interleave.Committing)
	err := do()
	c.interleave.At(interleave.Committing)
	failed = err != nil
	return err
}

// await returns once all changes up to number n are visible.
func (c *versionCache) await(n uint64) {
	for c.interleave.Active() && c.visible.Load() < n {
		c.interleave.At(interleave.Blocked)
	}
	c.commits.Lock()
	defer c.commits.Unlock()
	for c.visible.Load() < n {
		c.advanced.Wait()
	}
}
