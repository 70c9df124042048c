package daemon

import (
	"context"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/etcd/takeover"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/logging"
)

// etcdFiles looks after etcd's part of the data directory. It finishes an import, and then keeps etcd
// from starting there, as it would after kubeadm or a package has put it back.
type etcdFiles struct {
	options takeover.Options
	move    *takeover.Move // nil if there are no files to retire
	failing bool           // the notice could not be written last time
	tending sync.WaitGroup
}

// prepare runs before the node serves. It starts a goroutine that ends with ctx.
func (f *etcdFiles) prepare(ctx context.Context, n listenerNode) error {
	if f.move != nil {
		f.move.Started(n.host.Info().ID)
		if err := f.move.Finish(ctx, n.clients, logging.Rare(n.log.Named("etcd"))); err != nil {
			return err
		}
	}
	f.tend(n)
	f.tending.Go(func() {
		const checkEvery = time.Second
		for n.clients.Router().Wait(ctx, checkEvery) {
			f.tend(n)
		}
	})
	return nil
}

// tend marks etcd's files as outdated. It also replaces a notice that was deleted.
func (f *etcdFiles) tend(n listenerNode) {
	if f.move != nil {
		if err := f.move.Retire(); err != nil {
			n.log.Error("etcd's files in the data directory may pass for current data", "error", errorMessage(err))
		}
		f.move = nil
	}
	err := f.guard()
	if err != nil && !f.failing {
		n.log.Error("etcd could start empty on the data directory; retrying", "error", errorMessage(err))
	}
	f.failing = err != nil
}

// guard leaves a directory without a store alone, because it is new or is being cleared.
func (f *etcdFiles) guard() error {
	if !host.InCluster(f.options.StoreDir) {
		return nil
	}
	return takeover.Guard(f.options)
}

// close must be called after the node has stopped.
func (f *etcdFiles) close() {
	f.tending.Wait()
	_ = f.guard() // the log is closed, and tend has reported any lasting failure
}
