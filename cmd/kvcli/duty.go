package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/cmd/kvcli/output"
	"github.com/kvd-db/kvd/cmd/kvcli/store"
	"github.com/kvd-db/kvd/kv"
)

const drainLong = `drain has a node hand over all that it leads, as before work on its machine. It keeps its
replicas and gets no new ones. That holds, also over restarts, until --undo.` + dutyLong

const decommissionLong = `decommission moves all replicas of a node to others, and then removes it from the cluster
for ever: its process ends, and its data directory can be deleted. Until then --undo calls it off.

--lost is for a node that is gone for good. It is removed at once, and its replicas are made anew
from the others. That cannot be undone: the node may never come back with its data.` + dutyLong

const dutyLong = `

NODE is a number or an address of kvcli nodes. The command waits, and says what is left and why.
If nothing moves for 30s, or for --timeout, it ends with exit code 124. The cluster goes on then,
as it does after Ctrl-C; the same command waits again.`

// dutyFlags holds the flags of drain and decommission.
type dutyFlags struct{ undo, noWait, lost, yes bool }

func newDrain(c *invocation) *cobra.Command {
	cmd := &cobra.Command{Use: "drain NODE", Short: "Have a node lead nothing, for maintenance", Long: drainLong}
	c.addDuty(cmd, kv.DutyDrained, &dutyFlags{})
	return cmd
}

func newDecommission(c *invocation) *cobra.Command {
	var f dutyFlags
	cmd := &cobra.Command{Use: "decommission NODE", Short: "Take a node out of the cluster for ever", Long: decommissionLong}
	c.addDuty(cmd, kv.DutyLeaving, &f)
	cmd.Flags().BoolVar(&f.lost, "lost", false, "the node is gone for good: remove it at once")
	cmd.Flags().BoolVar(&f.yes, "yes", false, "with --lost: do not ask")
	return cmd
}

// addDuty sets up cmd to assign a duty, such as drained or leaving, to a node.
func (c *invocation) addDuty(cmd *cobra.Command, duty kv.Duty, f *dutyFlags) {
	cmd.Args, cmd.ValidArgsFunction = exactly("NODE"), firstOnly(c.completeNode)
	cmd.Flags().BoolVar(&f.undo, "undo", false, "make the node active again")
	cmd.Flags().BoolVar(&f.noWait, "no-wait", false, "return at once; kvcli nodes shows what is left")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case f.undo && f.lost:
			return usage("--lost cannot be undone: give --lost or --undo, not both")
		case f.undo:
			duty = kv.DutyActive
		case f.lost:
			duty = kv.DutyRemoved
		}
		return c.setDuty(cmd, args[0], duty, f)
	}
}

func (c *invocation) setDuty(cmd *cobra.Command, name string, duty kv.Duty, f *dutyFlags) error {
	var n kv.NodeReport
	err := c.withStore(cmd, func(ctx context.Context, s store.Store) (err error) {
		n, err = findNode(ctx, s, name)
		return err
	})
	if err != nil {
		return err
	}
	id := n.Info.ID
	if n.Duty != kv.DutyRemoved || duty < kv.DutyLeaving { // otherwise only resume waiting
		if f.lost && !f.yes {
			if err := c.confirm(fmt.Sprintf("node %d at %s", id, n.Info.Address), "number", fmt.Sprint(id), "removed"); err != nil {
				return err
			}
		}
		if err := c.withStore(cmd, func(ctx context.Context, s store.Store) error { return s.SetDuty(ctx, id, duty) }); err != nil {
			return err
		}
	}
	w := &dutyWait{duty: duty, node: n, once: f.noWait || f.undo}
	exitNotice := fmt.Sprintf("node %d stays %v until kvcli %s %d --undo", id, duty, cmd.Name(), id)
	if duty == kv.DutyRemoved {
		exitNotice = fmt.Sprintf("node %d is removed, and its replicas are made anew as soon as they can be", id)
	}
	if err := c.await(cmd, exitNotice, w.poll); err != nil {
		return err
	}
	return c.one(output.Record{
		{Name: "node", Value: uint64(id)},
		{Name: "address", Value: n.Info.Address},
		{Name: "duty", Value: w.node.Duty.String()},
		{Name: "leaders", Value: w.node.Leaders},
		{Name: "replicas", Value: w.node.Replicas},
		{Name: "left", Value: w.node.Left},
	}, "duty")
}

// dutyWait tracks a node's progress after its duty was changed.
type dutyWait struct {
	duty kv.Duty
	node kv.NodeReport // as of the last poll
	once bool
}

func (w *dutyWait) poll(ctx context.Context, s store.Store) (progress, error) {
	before, id := w.node, w.node.Info.ID
	n, err := findNode(ctx, s, fmt.Sprint(id))
	if kv.KindOf(err) == kv.NotFound { // the core has already forgotten the removed node
		n, err = kv.NodeReport{Info: before.Info, Duty: kv.DutyRemoved}, nil
	}
	if err != nil {
		return progress{}, err
	}
	w.node = n
	switch {
	case w.once:
		return progress{done: true}, nil
	case n.Duty < w.duty:
		return progress{}, kv.Errorf(kv.Exists, "node %d is %v now: somebody else has changed that; kvcli events shows when", id, n.Duty)
	case len(n.Left) == 0 && (w.duty == kv.DutyDrained || n.Duty == kv.DutyRemoved):
		return progress{done: true}, nil
	}
	p := progress{moving: n.Leaders < before.Leaders || n.Replicas < before.Replicas, text: fmt.Sprintf("node %d is %v", id, n.Duty)}
	if len(n.Left) > 0 {
		p.text = fmt.Sprintf("node %d: %s", id, strings.Join(n.Left, "; "))
	}
	if w.duty == kv.DutyDrained {
		return p, nil
	}
	// Any replica move counts as progress, because a snapshot transfer can take hours and repairs
	// of other partitions have priority.
	operators, err := s.Operators(ctx)
	p.moving = p.moving || slices.ContainsFunc(operators, func(o kv.OperatorStatus) bool { return strings.HasSuffix(o.Kind, "-replica") })
	return p, err
}

// findNode returns the node with the given ID or address.
func findNode(ctx context.Context, s store.Store, name string) (kv.NodeReport, error) {
	id, err := strconv.ParseUint(name, 10, 64)
	if err != nil && !strings.Contains(name, ":") {
		return kv.NodeReport{}, usage("%q is neither the number nor the address of a node; kvcli nodes lists them", name)
	}
	st, err := s.Status(ctx)
	if err != nil {
		return kv.NodeReport{}, err
	}
	var found []kv.NodeReport
	for _, n := range st.Nodes {
		if uint64(n.Info.ID) == id || n.Info.Address == name {
			found = append(found, n)
		}
	}
	if len(found) > 1 {
		found = slices.DeleteFunc(found, func(n kv.NodeReport) bool { return n.Info.Replaced })
		if len(found) != 1 {
			return kv.NodeReport{}, usage("several nodes are listed at %s: give the number; kvcli nodes lists them", name)
		}
	}
	if len(found) == 0 {
		return kv.NodeReport{}, kv.Errorf(kv.NotFound, "there is no node %s; kvcli nodes lists them", name)
	}
	return found[0], nil
}

func (c *invocation) completeNode(cmd *cobra.Command, _ []string, partial string) ([]string, cobra.ShellCompDirective) {
	return c.completeFrom(cmd, func(ctx context.Context, s store.Store) (ids []string) {
		st, err := s.Status(ctx)
		if err != nil {
			return nil
		}
		for _, n := range st.Nodes {
			if id := fmt.Sprint(n.Info.ID); !n.Info.Replaced && strings.HasPrefix(id, partial) {
				ids = append(ids, id)
			}
		}
		return ids
	})
}
