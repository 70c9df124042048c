package replication

import (
	"runtime"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// rawNode wraps the raft.RawNode of one group and contains its panics.
//
// Raft panics when its log is unreadable or contradicts its own state. Such damage affects one
// replica and should not terminate a process that hosts thousands. Every call that may panic
// therefore goes through rawNode, which closes the group and reports the replica as faulty (rule
// 56). Invariant violations and Go runtime errors still terminate the process.
type rawNode struct {
	group *Group
	raw   *raft.RawNode
}

var errStopped = kv.Errorf(kv.Unavailable, "the replica has stopped").
	WithRemedy("; retry on another replica")

// open starts Raft. An inconsistency between the log and the configuration is reported as
// corruption.
func (c *rawNode) open(cfg *raft.Config) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = c.panicError(p)
		}
	}()
	c.raw, err = raft.NewRawNode(cfg)
	return err
}

// panicError converts a panic raised by Raft into an error. It re-raises any other panic.
func (c *rawNode) panicError(p any) error {
	if _, ours := p.(runtime.Error); ours || invariant.Broken(p) {
		panic(p)
	}
	if damage := c.group.log.damage; damage != nil {
		return damage
	}
	return kv.Errorf(kv.Corruption, "partition %d: Raft's state is inconsistent with the log: %v", c.group.id, p)
}

// finish runs after each call into Raft. It stops the group if Raft panicked, or if a log read
// failed and Raft treated the failure as a harmless error.
func (c *rawNode) finish(err *error) {
	cause := c.group.log.damage
	if p := recover(); p != nil {
		cause = c.panicError(p)
	}
	if cause != nil {
		*err = errStopped
		c.group.fail(cause)
	}
}

// do calls into Raft unless the group has stopped.
func (c *rawNode) do(call func(*raft.RawNode) error) (err error) {
	if c.group.stopped {
		return errStopped
	}
	defer c.finish(&err)
	return call(c.raw)
}

func (c *rawNode) Step(m *raftpb.Message) error {
	return c.do(func(n *raft.RawNode) error { return n.Step(m) })
}

func (c *rawNode) Tick() {
	_ = c.do(func(n *raft.RawNode) error { n.Tick(); return nil })
}

func (c *rawNode) Campaign() error { return c.do((*raft.RawNode).Campaign) }

func (c *rawNode) ForgetLeader() error { return c.do((*raft.RawNode).ForgetLeader) }

func (c *rawNode) Propose(data []byte) error {
	return c.do(func(n *raft.RawNode) error { return n.Propose(data) })
}

func (c *rawNode) ProposeConfChange(cc *raftpb.ConfChangeV2) error {
	return c.do(func(n *raft.RawNode) error { return n.ProposeConfChange(cc) })
}

// ApplyConfChange returns the new configuration, or nil if the change is incompatible with the
// current one.
func (c *rawNode) ApplyConfChange(cc *raftpb.ConfChangeV2) (conf *raftpb.ConfState) {
	_ = c.do(func(n *raft.RawNode) error { conf = n.ApplyConfChange(cc); return nil })
	return conf
}

func (c *rawNode) ReadIndex(ctx []byte) {
	_ = c.do(func(n *raft.RawNode) error { n.ReadIndex(ctx); return nil })
}

func (c *rawNode) TransferLeader(to uint64) {
	_ = c.do(func(n *raft.RawNode) error { n.TransferLeader(to); return nil })
}

func (c *rawNode) ReportUnreachable(id uint64) {
	_ = c.do(func(n *raft.RawNode) error { n.ReportUnreachable(id); return nil })
}

func (c *rawNode) ReportSnapshot(id uint64, s raft.SnapshotStatus) {
	_ = c.do(func(n *raft.RawNode) error { n.ReportSnapshot(id, s); return nil })
}

// Ready returns Raft's pending work. ok is false if there is none.
func (c *rawNode) Ready() (rd raft.Ready, ok bool) {
	err := c.do(func(n *raft.RawNode) error {
		ok = n.HasReady()
		if ok {
			rd = n.Ready()
		}
		return nil
	})
	return rd, ok && err == nil
}

// BasicStatus does not read the log, so it is safe to call on a stopped group.
func (c *rawNode) BasicStatus() raft.BasicStatus { return c.raw.BasicStatus() }

// WithProgress does not read the log, so it is safe to call on a stopped group.
func (c *rawNode) WithProgress(visit func(id uint64, t raft.ProgressType, pr tracker.Progress)) {
	c.raw.WithProgress(visit)
}
