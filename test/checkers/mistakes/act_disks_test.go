package mistakes

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

func (r *run) stopSome() {
	for _, m := range r.someMembers() {
		r.stop(m)
	}
}

func (r *run) anyDown() bool {
	return slices.ContainsFunc(r.machines, func(m *machine) bool { return m.process == nil })
}

func (r *run) startSome() {
	for _, m := range r.shuffled(r.machines) {
		if !r.oneIn(3) {
			r.start(m)
		}
	}
}

// reboot stops the machines, applies a change to each, and starts them. Mistakes tend to happen in
// an outage, so sometimes all nodes go down one after the other, and only a bare majority returns.
// That majority prefers the nodes that went down first, which know the least.
func (r *run) reboot(some []*machine, change func(*machine)) {
	var others []*machine
	if r.oneIn(3) || r.degraded {
		others = r.shuffled(without(r.machines, some...))
		up := slices.DeleteFunc(slices.Clone(others), func(m *machine) bool { return m.process == nil })
		others = append(without(others, up...), up...)
		for _, m := range others {
			r.stop(m)
			time.Sleep(pick(r, []time.Duration{0, time.Second, 3 * time.Second}))
		}
		others = others[:max(0, len(r.machines)/2+1-len(some))]
	}
	for _, m := range some {
		r.stop(m)
	}
	for _, m := range some {
		change(m)
	}
	for _, m := range r.shuffled(slices.Concat(some, others)) {
		r.start(m)
	}
}

// changeAddresses rotates the addresses of some machines, possibly through a new one.
func (r *run) changeAddresses() {
	some := r.someMembers()
	next := some[len(some)-1].address
	if r.oneIn(3) || len(some) == 1 {
		next = r.newAddress()
	}
	r.reboot(some, func(m *machine) { m.address, next = next, m.address })
}

func (r *run) substitute(m *machine, d *disk) { m.mounted, r.substitutes = d, append(r.substitutes, d) }

// bootEmpty starts machines without their volumes.
func (r *run) bootEmpty() {
	r.reboot(r.someMembers(), func(m *machine) {
		r.substitute(m, r.newDisk("empty"))
		m.mounted.displaces, m.mounted.refusable = true, true
	})
	r.linger()
}

func (r *run) mayRollBack() bool { return r.mayLoseDisk() || len(r.machines) == 1 && r.detour == nil }

// someImage returns an image of a machine's disk, and takes one if there is none.
func (r *run) someImage(m *machine) *image {
	if len(m.own.images) == 0 {
		if others := without(r.members(), m); r.degraded && len(others) > 0 {
			for _, o := range r.shuffled(others)[:len(others)/2] {
				r.stop(o)
			}
		}
		if healthy := undisturbed(r); r.oneIn(2) {
			r.takeImage(m)
		} else {
			r.stop(m)
			r.takeImage(m)
			r.start(m)
			if healthy {
				r.awaitHealthy(m)
				r.disturbed = false
			}
		}
		r.linger()
	}
	return pick(r, m.own.images)
}

// bootOld starts a machine on an earlier image of its disk. The disk is either overwritten, or
// returns when the mistake is undone.
func (r *run) bootOld() {
	m := pick(r, r.members())
	i, overwrite := r.someImage(m), !r.oneIn(4)
	if !r.oneIn(4) && undisturbed(r) && r.mayLoseDisk() {
		r.awaitWitnesses(i)
	}
	r.reboot([]*machine{m}, func(m *machine) {
		m.mounted = r.diskFrom("old", i)
		r.note("make %s from %s", m.mounted, i.name)
		if len(r.machines) == 1 {
			r.detour = &detour{image: i, began: time.Now()}
			return
		}
		r.addFork(m.own, m.mounted, i)
		if overwrite {
			r.note("discard %s", m.own)
			m.own = m.mounted
		}
	})
	r.linger()
}

// bootClone starts a copy of a node beside the original, on a new machine or on another node's.
func (r *run) bootClone() {
	all := r.shuffled(r.members())
	i, host := r.someImage(all[0]), all[1]
	if !r.oneIn(4) && undisturbed(r) {
		r.awaitWitnesses(i)
	}
	if r.oneIn(2) {
		host = r.addMachine(nil)
	}
	r.reboot([]*machine{host}, func(m *machine) {
		m.mounted = r.diskFrom("clone", i)
		m.mounted.displaces = true
		r.note("make %s from %s", m.mounted, i.name)
		r.addFork(all[0].own, m.mounted, i)
	})
}

// foreignDisk returns the only node of another cluster, whose keyspaces would accept the workload.
func (r *run) foreignDisk() *disk {
	if r.foreign == nil {
		const value = "meant for the foreign cluster"
		m := r.startAlone("foreign")
		r.createKeyspace(m.peer)
		r.awaitCLI(m.peer, "--keyspace", keyspace, "put", "--literal", "foreign", value)
		r.end(m.process, syscall.SIGTERM)
		if !r.holds(m.own, value) {
			r.t.Fatal("a search of a node's files no longer finds its writes")
		}
		r.foreign = r.takeImage(m)
	}
	return r.diskFrom("foreign", r.foreign)
}

// bootForeign gives a machine the volume of another cluster, or gives its address to that cluster.
func (r *run) bootForeign() {
	d := r.foreignDisk()
	d.standalone = r.oneIn(2)
	r.reboot([]*machine{pick(r, r.members())}, func(m *machine) { r.substitute(m, d) })
}

// useTunnel writes to a remote cluster, whose advertised address is locally that of a member. The
// write may fail. If it reaches the cluster under test, it is a key that the ledger does not know.
func (r *run) useTunnel() {
	remote, local := r.newMachine("other", r.foreignDisk()), pick(r, r.members())
	remote.advertised = local.peer
	r.launch(remote, remote)
	_, _ = remote.process.WaitReady(r.t.Context(), *stepTimeout) // it may refuse to start
	_, err := r.cli(remote.peer, "--keyspace", keyspace, "--timeout=2s", "put", "meant-for-the-tunnel", "x")
	r.note("write through a tunnel to %s, which advertises the address of %s: error %v", remote.own, local.name, err)
	remote.process.Kill()
}

// deleteEtcdFiles deletes the files that etcd left behind, which the manual allows.
func (r *run) deleteEtcdFiles() { r.reboot(r.someMembers(), r.deleteMemberDirectory) }

func (r *run) deleteMemberDirectory(m *machine) {
	r.note("delete %s/member", m.own)
	r.must(os.RemoveAll(filepath.Join(m.own.path, "member")))
}

// bootRestored restores members from a snapshot, one at a time. The old directories are kept.
func (r *run) bootRestored() {
	some, began := r.someMembers(), time.Now()
	source := pick(r, r.members())
	snapshot, err := r.saveSnapshot(source)
	r.note("save a snapshot from %s: error %v", source.name, err)
	if err != nil || source.mounted != source.own {
		return
	}
	for _, m := range some {
		r.stop(m)
		r.substitute(m, r.restoreMember(m, snapshot))
		m.mounted.restored = true
		r.start(m)
		time.Sleep(3 * r.moment())
	}
	if len(some) < len(r.machines) {
		return
	}
	r.await("the restored cluster", func(ctx context.Context) error {
		for _, m := range some {
			r.verifyRestoreKept(m.mounted)
			r.start(m) // as a supervisor does
		}
		return r.healthy(ctx, some[0])
	})
	// etcd's clients cannot tell the clusters apart, so the workload has gone on in the new one.
	got := r.readRestored(some[0].address)
	for _, w := range r.ledger.all() {
		if !w.endedBefore(began) {
			delete(got, w.key)
		}
	}
	r.backups = append(r.backups, backup{name: "the snapshot from " + source.name, snapshot: got})
}

func (r *run) verifyRestoreKept(d *disk) {
	if d.restored && r.joined(d) {
		r.fail("%s was restored from a snapshot, but has discarded it and joined the running cluster", d)
	}
}
