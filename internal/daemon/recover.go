package daemon

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/recovery"
	"github.com/kvd-db/kvd/kv"
)

const recoverHelp = `Recover the remaining data after a majority of some partition's replicas is permanently lost.

ACKNOWLEDGED WRITES MAY BE LOST, and nodes that are not part of the recovery can never rejoin.
If the missing nodes can be restarted, do that instead.

First stop all surviving nodes and make a copy of their data directories. If all directories
are on this machine, pass each with --data. Otherwise use the describe, plan and apply commands.
Nothing is changed without --confirm.`

// recoverCommand holds the flags of kvd recover and its subcommands.
type recoverCommand struct {
	data        []string
	out         string
	confirm     string
	certs       string
	clockMargin time.Duration
	restarted   bool
}

func newRecover() *cobra.Command {
	r := &recoverCommand{}
	all := &cobra.Command{
		Use: "recover --data DIR", Short: "Recover the remaining data after the loss of a majority",
		Long: recoverHelp, Args: noArgs, RunE: r.withSurvivors(r.all),
		Example: "  kvd recover --data /var/lib/kvd\n  kvd recover --data /var/lib/kvd --confirm CLUSTER",
	}
	describe := &cobra.Command{
		Use: "describe --data DIR --out FILE", Short: "Step 1, on each surviving node: write a description of its data", Args: noArgs, RunE: r.withSurvivors(r.describe),
		Example: "  kvd recover describe --data /var/lib/kvd --out a.store",
	}
	plan := &cobra.Command{
		Use: "plan DESCRIPTION... --out FILE", Short: "Step 2, once: create a plan from the descriptions of all surviving nodes", RunE: r.plan,
		Example: "  kvd recover plan a.store b.store --out recovery.plan",
	}
	apply := &cobra.Command{
		Use: "apply PLAN --data DIR", Short: "Step 3, on each surviving node: apply the plan",
		RunE:    r.withSurvivors(r.apply),
		Example: "  kvd recover apply recovery.plan --data /var/lib/kvd --confirm CLUSTER",
	}
	for _, c := range []*cobra.Command{all, describe, apply} {
		c.Flags().StringArrayVar(&r.data, "data", nil, "data `directory` of a surviving node, which must be stopped")
	}
	for _, c := range []*cobra.Command{describe, plan} {
		c.Flags().StringVar(&r.out, "out", "", "output `file`, which must not exist yet")
	}
	for _, c := range []*cobra.Command{all, plan} {
		c.Flags().DurationVar(&r.clockMargin, "clock-margin", recovery.ClockMarginDefault, "how far the cluster's timestamps jump ahead; increase it if a lost node's clock was fast")
	}
	for _, c := range []*cobra.Command{all, apply} {
		c.Flags().StringVar(&r.confirm, "confirm", "", "cluster `id`; giving it accepts the data loss and allows the data directories to be changed")
		c.Flags().StringVar(&r.certs, "certs", "", "certificate `directory` of a surviving node, used to check that the lost nodes no longer respond (default $KVD_CERTS)")
	}
	apply.Flags().BoolVar(&r.restarted, "restarted", false, "accept a node that has run since it was described, provided that its data is unchanged")
	all.AddCommand(describe, plan, apply)
	return all
}

// withSurvivors returns a run function that opens and locks all --data directories, and then runs
// step.
func (r *recoverCommand) withSurvivors(
	step func(*cobra.Command, []string, []*host.Survivor) error,
) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		if len(r.data) == 0 {
			return kv.Errorf(kv.Invalid, "--data is missing: see %s --help", c.CommandPath())
		}
		var survivors []*host.Survivor
		for i, dir := range r.data {
			// A directory that is given twice would otherwise appear to be locked by another
			// process.
			for _, before := range r.data[:i] {
				if sameFile(before, dir) {
					return kv.Errorf(kv.Invalid, "%s is given twice: give each survivor once", dir)
				}
			}
			s, err := host.OpenSurvivor(dir)
			if err != nil {
				return err
			}
			defer s.Close()
			survivors = append(survivors, s)
		}
		return step(c, args, survivors)
	}
}

func sameFile(a, b string) bool {
	x, _ := os.Stat(a)
	y, _ := os.Stat(b)
	return os.SameFile(x, y)
}

// all runs the describe, plan and apply steps, or resumes a plan that was interrupted.
func (r *recoverCommand) all(c *cobra.Command, _ []string, survivors []*host.Survivor) error {
	for _, s := range survivors {
		if begun, err := s.Begun(); err != nil {
			return err
		} else if begun != nil {
			return r.applyPlan(c, begun, survivors)
		}
	}
	var stores []*recovery.Description
	for _, s := range survivors {
		d, err := s.Describe()
		if err != nil {
			return err
		}
		stores = append(stores, d)
	}
	plan, err := r.makePlan(c, stores)
	if plan == nil {
		return err
	}
	return r.applyPlan(c, plan, survivors)
}

func (r *recoverCommand) describe(c *cobra.Command, _ []string, survivors []*host.Survivor) error {
	if len(survivors) != 1 || r.out == "" {
		return kv.Errorf(kv.Invalid, "give one --data and --out: see %s --help", c.CommandPath())
	}
	d, err := survivors[0].Describe()
	if err != nil {
		return err
	}
	if err := writeNewFile(r.out, d.Encode()); err != nil {
		return err
	}
	fmt.Fprintf(c.OutOrStdout(), "%s describes %v. Keep the node stopped. Next: kvd recover plan\n", r.out, survivors[0].Store())
	return nil
}

func (r *recoverCommand) plan(c *cobra.Command, files []string) error {
	if len(files) == 0 || r.out == "" {
		return kv.Errorf(kv.Invalid, "give the descriptions of all survivors and --out: see %s --help", c.CommandPath())
	}
	var stores []*recovery.Description
	for _, file := range files {
		d, err := readRecoveryFile(file, recovery.DecodeDescription)
		if err != nil {
			return err
		}
		stores = append(stores, d)
	}
	plan, err := r.makePlan(c, stores)
	if plan == nil {
		return err
	}
	if err := writeNewFile(r.out, plan.Encode()); err != nil {
		return err
	}
	printPlan(c.OutOrStdout(), plan)
	fmt.Fprintf(c.OutOrStdout(), "Nothing was changed. Next, at each survivor: kvd recover apply %s --data DIR --confirm %016x\n", r.out, plan.Cluster)
	return nil
}

// makePlan computes the recovery plan. If no recovery is needed, it prints a message and returns
// nil.
func (r *recoverCommand) makePlan(c *cobra.Command, stores []*recovery.Description) (*recovery.Plan, error) {
	const marginMax = 24 * time.Hour
	if r.clockMargin < recovery.ClockMarginDefault || r.clockMargin > marginMax {
		return nil, kv.Errorf(kv.Invalid, "--clock-margin is %v: must be from %v to %v",
			r.clockMargin, recovery.ClockMarginDefault, marginMax)
	}
	plan, err := recovery.Make(stores, r.clockMargin)
	if err != nil || plan.Needed() {
		return plan, err
	}
	fmt.Fprintf(c.OutOrStdout(), "Nothing to recover: every partition of cluster %s has a majority on these nodes. Start them.\n", kv.DescribeCluster(plan.Cluster))
	return nil, nil
}

func (r *recoverCommand) apply(c *cobra.Command, files []string, survivors []*host.Survivor) error {
	if len(files) != 1 {
		return kv.Errorf(kv.Invalid, "give one plan: see %s --help", c.CommandPath())
	}
	plan, err := readRecoveryFile(files[0], recovery.DecodePlan)
	if err != nil {
		return err
	}
	return r.applyPlan(c, plan, survivors)
}

func (r *recoverCommand) checkLost(ctx context.Context, plan *recovery.Plan) error {
	dir := r.certs
	if fromEnv, set := os.LookupEnv("KVD_CERTS"); set && dir == "" {
		dir = fromEnv
		if isBlank(dir) {
			return kv.Errorf(kv.Invalid, "KVD_CERTS in the environment: %v", errBlank)
		}
	}
	own, err := openCerts(dir)
	if err != nil {
		return err
	}
	return host.CheckLost(ctx, plan, own)
}

// applyPlan prints a plan and, if it is confirmed, applies it. No store's data is changed until
// every store has accepted the plan and recorded it.
func (r *recoverCommand) applyPlan(c *cobra.Command, plan *recovery.Plan, survivors []*host.Survivor) error {
	for _, s := range survivors {
		if err := s.Check(plan, r.restarted); err != nil {
			return err
		}
	}
	if err := r.checkLost(c.Context(), plan); err != nil {
		return err
	}
	id, out := fmt.Sprintf("%016x", plan.Cluster), c.OutOrStdout()
	// kvcli status prints the ID in decimal.
	if r.confirm != "" && r.confirm != id && r.confirm != fmt.Sprint(plan.Cluster) {
		return kv.Errorf(kv.Denied, "--confirm is %q, but this is cluster %s: nothing was changed; check that these are the right directories", r.confirm, kv.DescribeCluster(plan.Cluster))
	}
	printPlan(out, plan)
	if r.confirm == "" {
		return kv.Errorf(kv.Invalid, "nothing was changed: to accept this loss, copy the data directories and run the command again with --confirm %s", id)
	}
	for _, s := range survivors {
		if err := s.Begin(plan); err != nil {
			return err
		}
	}
	for _, s := range survivors {
		if err := s.Apply(); err != nil {
			return err
		}
		fmt.Fprintf(out, "Node %d is recovered.\n", s.Store().Node)
	}
	fmt.Fprintf(out, "The cluster's id is now %016x. Once every survivor is recovered, start the survivors, and add new nodes with empty directories.\n", plan.Core.Cluster)
	fmt.Fprintf(out, "kvcli status prints that ID in decimal, as %d. Update the clients and nodes that state the old one.\n", plan.Core.Cluster)
	return nil
}

func readRecoveryFile[T any](path string, decode func([]byte) (*T, error)) (*T, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "%v: give a file written by kvd recover", err)
	}
	v, err := decode(b)
	if err != nil {
		return nil, kv.Errorf(kv.KindOf(err), "the file %s %s", path, errorMessage(err))
	}
	return v, nil
}

// writeNewFile writes a file that must not exist yet. It never overwrites, because an older plan
// may already have been applied on some survivors.
func writeNewFile(path string, content []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return kv.Errorf(kv.Invalid, "%v: give another --out", err)
	}
	_, err = f.Write(content)
	if err = cmp.Or(err, f.Sync(), f.Close(), durable.SyncDir(filepath.Dir(path))); err != nil {
		_ = os.Remove(path)
		return kv.Errorf(kv.Internal, "%v: free some space, or give another --out", err)
	}
	return nil
}
