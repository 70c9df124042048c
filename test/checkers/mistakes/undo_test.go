package mistakes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// undo stops every process on a wrong disk, and starts every member on its own.
func (r *run) undo() {
	r.note("undo the mistakes")
	for _, m := range r.machines {
		if m.exits, m.spare = 0, nil; m.own == nil {
			r.dropMachine(m)
		} else if m.mounted != m.own {
			r.stop(m)
		}
	}
	if r.detour != nil {
		r.detour.ended = time.Now()
		r.ledger.detours = append(r.ledger.detours, r.detour)
	}
	for _, d := range r.substitutes {
		if r.verifyRestoreKept(d); r.joined(d) {
			r.placeNewcomer(d)
			continue
		}
		for _, kind := range []string{kindPut, kindPair, kindCLI} {
			if r.holds(d, valueOf(kind)) {
				r.fail("a write of a key %s* has reached %s, which is not in the cluster", kind, d)
			}
		}
	}
	for _, m := range r.shuffled(r.machines) {
		m.mounted = m.own
		r.start(m)
	}
}

// placeNewcomer decides about an empty directory that has joined, and may have votes by now. It or
// the disk that it displaced is put aside only if the cluster can afford to lose a disk.
func (r *run) placeNewcomer(d *disk) {
	i := slices.IndexFunc(r.machines, func(m *machine) bool { return m.mounted == d })
	if i < 0 || !r.mayLoseDisk() || r.oneIn(4) {
		r.addMachine(d)
		return
	}
	r.lostDisks++
	m := r.machines[i]
	if m.spare = d; r.oneIn(4) {
		m.own, m.spare = d, m.own
	}
}

// supervise restarts the nodes that have exited. A first exit may be the late effect of a mistake.
// After a second one, the operator follows the refusal and gives up the directory.
func (r *run) supervise() {
	for _, m := range r.machines {
		if m.process.running() {
			continue
		}
		if m.contradicts() {
			r.endWithAlarm(m)
		}
		if m.exits++; m.exits > 1 {
			if !m.own.refusable {
				r.fail("%s does not start on the intact %s: %v", m.name, m.own, m.process.exit())
			}
			if m.spare == nil && len(r.machines) > r.size {
				r.dropMachine(m)
				continue
			}
			if m.spare == nil {
				m.spare = r.newDisk("disk")
			}
			r.stopWith(m, syscall.SIGKILL)
			m.own, m.mounted, m.spare, m.exits, m.added = m.spare, m.spare, nil, 0, true
		}
		r.start(m)
	}
}

// read returns the state of the cluster.
func (r *run) read(ctx context.Context) (state, error) {
	got, err := scan(ctx, r.client.Load())
	if err != nil {
		return nil, err
	}
	via := r.machines[max(0, slices.IndexFunc(r.machines, func(m *machine) bool { return m.process.running() }))]
	revisioned, err := scanEtcd(ctx, via.address)
	maps.Copy(got, revisioned)
	return got, err
}

// verify compares the cluster with the ledger.
func (r *run) verify() {
	const what = "the cluster to serve, with enough intact disks running"
	r.connect(r.supervise)
	r.awaitWrites(what, r.supervise)
	began := time.Now()
	var got state
	r.await(what, func(ctx context.Context) (err error) {
		r.supervise()
		got, err = r.read(ctx)
		return err
	})
	r.ledger.learn(got, r.detour)
	if lost := r.ledger.missing(got, began); len(lost) > 0 {
		r.endWithLoss(lost)
	}
	if err := r.ledger.existed(got); err != nil {
		r.fail("the cluster's state is wrong: %v", err)
	}
	r.note("all acknowledged writes are among the %d keys", len(got))
}

// repair follows the advice of kvcli status until the cluster is whole, and compares the replicas.
func (r *run) repair() {
	r.await("the cluster to repair itself", func(ctx context.Context) error {
		r.supervise()
		admin := r.client.Load().Admin()
		status, err := admin.Status(ctx)
		if err != nil {
			return err
		}
		for _, n := range status.Nodes {
			if n.Liveness == kv.NodeLive && (n.Duty == kv.DutyDrained || n.Duty == kv.DutyLeaving) {
				r.note("activate node %d: error %v", n.Info.ID, admin.Activate(ctx, n.Info.ID))
			}
		}
		if err := r.allLive(status); err != nil {
			return err
		}
		for _, n := range status.Nodes {
			if (n.Liveness == kv.NodeSuspected || n.Liveness == kv.NodeDead) && n.Duty != kv.DutyRemoved {
				_, err := r.cli(r.peers(), "decommission", fmt.Sprint(uint64(n.Info.ID)), "--lost", "--yes", "--no-wait")
				r.note("declare node %d lost: error %v", n.Info.ID, err)
			}
		}
		if err = r.whole(ctx); err == nil {
			_, err = r.cli(r.peers(), "check")
		}
		return err
	})
	for _, m := range r.machines {
		m.own.displaces, m.own.refusable, m.disks = false, false, []*disk{m.own}
	}
	r.note("no repair is left to wait for")
}

func (r *run) allLive(s *kv.Status) error {
	for _, m := range r.machines {
		if !slices.ContainsFunc(s.Nodes, func(n kv.NodeReport) bool {
			return n.Info.Address == m.peer && n.Liveness == kv.NodeLive && n.Duty == kv.DutyActive
		}) {
			return fmt.Errorf("%s is not live and active: %q", m.name, s.Unhealthy)
		}
	}
	return nil
}

// whole returns nil if all nodes are healthy and all partitions have their replicas. It ignores the
// status's other complaints, because a busy machine causes some of them.
func (r *run) whole(ctx context.Context) error {
	for _, m := range r.machines {
		if err := r.healthy(ctx, m); err != nil {
			return err
		}
	}
	status, err := r.client.Load().Admin().Status(ctx)
	if err != nil {
		return err
	}
	if p := status.Partitions; p.UnderReplicated+p.Unavailable+p.Unknown > 0 {
		err = fmt.Errorf("partitions lack replicas: %q", status.Unhealthy)
	}
	return errors.Join(err, r.allLive(status))
}
