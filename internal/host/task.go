package host

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// task implements lifecycle.Task. Its goroutine holds life.mu, except inside yield.
type task struct {
	host   *Host
	ctx    context.Context
	tunnel certs.Connect // if set, Hello and Form use it instead of the direct path
}

// yield lets the other tasks run until the returned function is called.
func (t task) yield() (resume func()) {
	t.host.life.unlock()
	return t.host.life.mu.Lock
}

func (t task) Stopped() bool { return t.ctx.Err() != nil }

func (t task) Sleep(d time.Duration) bool {
	defer t.yield()()
	return sleep(t.ctx, d)
}

func (t task) Wait(d time.Duration) bool {
	// The channel is read while life.mu is still held, so a Wake that comes after the task's last
	// look at the state, but before the select, is not missed.
	woken := t.host.life.woken
	defer t.yield()()
	select {
	case <-t.ctx.Done():
	case <-woken:
	case <-time.After(d):
	}
	return !t.Stopped()
}

func (t task) Parallel(tasks ...func(lifecycle.Task) bool) {
	defer t.yield()()
	ctx, stopAll := context.WithCancel(t.ctx)
	defer stopAll()
	var group sync.WaitGroup
	for _, run := range tasks {
		group.Go(func() {
			t.host.life.mu.Lock()
			defer t.host.life.unlock()
			done := run(task{host: t.host, ctx: ctx})
			if done {
				stopAll()
			}
		})
	}
	group.Wait()
}

func (t task) UpdateStore(change func(*lifecycle.Store)) error {
	defer t.yield()()
	return t.host.dir.Update(change)
}

func (t task) SaveWitness() error {
	defer t.yield()()
	return t.host.dir.Witness.Save()
}

func (t task) Resolve(address string) []string {
	defer t.yield()()
	return dial.Resolve(t.ctx, address)
}

func (t task) Hello(call lifecycle.Call, req *peerpb.HelloRequest) (reply *peerpb.HelloReply, err error) {
	defer t.yield()()
	err = t.host.options.Network.callPeer(t.ctx, call, t.tunnel,
		func(ctx context.Context, peer peerpb.PeerClient) error {
			reply, err = peer.Hello(ctx, req)
			return err
		})
	if errors.As(err, new(*certs.Mismatch)) {
		return nil, &lifecycle.MismatchError{Cause: err}
	}
	return reply, err
}

func (t task) Form(call lifecycle.Call, req *peerpb.FormRequest) (reply *peerpb.FormReply, err error) {
	defer t.yield()()
	err = t.host.options.Network.callPeer(t.ctx, call, t.tunnel,
		func(ctx context.Context, peer peerpb.PeerClient) error {
			reply, err = peer.Form(ctx, req)
			return err
		})
	return reply, err
}

func (t task) Admin(call lifecycle.Call, req *kv.AdminRequest) (*kv.AdminResponse, error) {
	defer t.yield()()
	ctx, cancel := dial.WithTimeout(t.ctx, call.Address, call.Timeout)
	defer cancel()
	if call.OwnCluster {
		ctx = identity.Expect(ctx, t.host)
	}
	return t.host.askAdmin(ctx, call.Address, req)
}
