package cli

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

const drainLong = `drain transfers all leaderships away from a node, for example before maintenance on its machine. The node
keeps its replicas and receives no new ones. It stays drained, even across restarts, until you pass --undo.` + dutyLong

const decommissionLong = `decommission moves all replicas of a node to other nodes and then removes the node from the cluster
permanently. The node's process exits, and its data directory can be deleted. Until the node is removed,
--undo cancels the decommission.

Use --lost for a node that is permanently lost. The node is removed immediately, and its replicas are rebuilt
from the other replicas. This cannot be undone: the node must never come back with its data. It is
refused while a live node reaches the node.` + dutyLong

const dutyLong = `

NODE is a node ID or address, as listed by kvcli nodes. The command waits, and reports the remaining work
and its cause. If there is no progress for 30s (or for --timeout), it exits with code 124. The cluster
continues the operation after a timeout or Ctrl-C; run the same command to resume waiting.`

// dutyFlags holds the flags of drain and decommission.
type dutyFlags struct{ undo, noWait, lost, yes, ifExists bool }

func newDrain(c *invocation) *cobra.Command {
	cmd := &cobra.Command{Use: "drain NODE", Short: "Move all leaderships off a node for maintenance", Long: drainLong}
	c.addDuty(cmd, kv.DutyDrained, &dutyFlags{})
	return cmd
}

func newDecommission(c *invocation) *cobra.Command {
	var f dutyFlags
	cmd := &cobra.Command{
		Use: "decommission NODE", Short: "Remove a node from the cluster permanently", Long: decommissionLong,
	}
	c.addDuty(cmd, kv.DutyLeaving, &f)
	cmd.Flags().BoolVar(&f.lost, "lost", false, "remove the node immediately, because it is permanently lost")
	cmd.Flags().BoolVar(&f.yes, "yes", false, "with --lost, skip the confirmation prompt")
	cmd.Flags().BoolVar(&f.ifExists, "if-exists", false, "succeed without output if the cluster has no such node")
	return cmd
}

// addDuty sets up cmd to assign a duty, such as drained or leaving, to a node.
func (c *invocation) addDuty(cmd *cobra.Command, duty kv.Duty, f *dutyFlags) {
	cmd.Args = exactly("NODE")
	cmd.ValidArgsFunction = firstOnly(c.completeNode)
	cmd.Flags().BoolVar(&f.undo, "undo", false, "make the node active again")
	cmd.Flags().BoolVar(&f.noWait, "no-wait", false, "return without waiting; kvcli nodes shows the remaining work")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case f.undo && f.lost:
			return usage("--lost cannot be undone: pass either --lost or --undo")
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
	err := c.withCluster(cmd, func(ctx context.Context, admin clusterAdmin) (err error) {
		n, err = findNode(ctx, admin, name)
		return err
	})
	if f.ifExists && kv.KindOf(err) == kv.NotFound {
		return nil
	}
	if err != nil {
		return err
	}
	id := n.Info.ID
	if f.lost && !n.Info.Replaced {
		if err := c.withCluster(cmd,
			func(ctx context.Context, admin clusterAdmin) error { return c.checkLost(ctx, admin, id) }); err != nil {
			return err
		}
	}
	// If the node is already removed, a repeated decommission only waits. With --lost and --yes it also
	// ends the node's alarm.
	if n.Duty != kv.DutyRemoved || duty < kv.DutyLeaving || f.lost && f.yes {
		if f.lost && !f.yes {
			if err := c.confirm(fmt.Sprintf("node %d at %s", id, n.Info.Address),
				"ID", fmt.Sprint(id), "removed"); err != nil {
				return err
			}
		}
		if err := c.withCluster(cmd,
			func(ctx context.Context, admin clusterAdmin) error { return admin.SetDuty(ctx, id, duty) }); err != nil {
			return err
		}
	}
	w := &dutyWait{duty: duty, node: n, once: f.noWait || f.undo}
	exitNotice := fmt.Sprintf("node %d stays %v until you run kvcli %s %d --undo", id, duty, cmd.Name(), id)
	if duty == kv.DutyRemoved {
		exitNotice = fmt.Sprintf("node %d is removed, and its replicas will be rebuilt as soon as possible", id)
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

func (w *dutyWait) poll(ctx context.Context, admin clusterAdmin) (progress, error) {
	before, id := w.node, w.node.Info.ID
	n, err := findNode(ctx, admin, fmt.Sprint(id))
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
	// Duties are ordered from active to removed, so a lower one means that this one was undone.
	case n.Duty < w.duty:
		return progress{}, kv.Errorf(kv.Exists, "node %d is now %v: another client undid its drain or decommission; kvcli events shows when", id, n.Duty)
	case len(n.Left) == 0 && (w.duty == kv.DutyDrained || n.Duty == kv.DutyRemoved):
		return progress{done: true}, nil
	}
	p := progress{moving: n.Leaders < before.Leaders ||
		n.Replicas < before.Replicas, text: fmt.Sprintf("node %d is %v", id, n.Duty)}
	if len(n.Left) > 0 {
		p.text = fmt.Sprintf("node %d: %s", id, strings.Join(n.Left, "; "))
	}
	if w.duty == kv.DutyDrained {
		return p, nil
	}
	// Any replica move counts as progress, because a snapshot transfer can take hours and repairs
	// of other partitions have priority.
	operators, err := admin.Operators(ctx)
	p.moving = p.moving ||
		slices.ContainsFunc(operators, func(o kv.OperatorStatus) bool { return strings.HasSuffix(o.Kind, "-replica") })
	return p, err
}

// findNode returns the node with the given ID or address.
func findNode(ctx context.Context, admin clusterAdmin, name string) (kv.NodeReport, error) {
	id, err := strconv.ParseUint(name, 10, 64)
	if err != nil && !strings.Contains(name, ":") {
		return kv.NodeReport{}, usage("%q is not a node ID or address; kvcli nodes lists the nodes", name)
	}
	st, err := admin.Status(ctx)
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
			return kv.NodeReport{}, usage("several nodes have the address %s: specify the node ID; kvcli nodes lists the nodes", name)
		}
	}
	if len(found) == 0 {
		return kv.NodeReport{}, kv.Errorf(kv.NotFound, "node %s does not exist; kvcli nodes lists the nodes", name)
	}
	return found[0], nil
}

func (c *invocation) completeNode(cmd *cobra.Command, _ []string, partial string) ([]string, cobra.ShellCompDirective) {
	return c.completeFrom(cmd, func(ctx context.Context, db *client.Client) (ids []string) {
		st, err := db.Admin().Status(ctx)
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
