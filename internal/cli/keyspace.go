package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/internal/units"
	"github.com/kvd-db/kvd/kv"
)

func newKeyspace(c *invocation) *cobra.Command {
	cmd := &cobra.Command{
		Use: "keyspace", Short: "Create, list, configure and drop keyspaces", Args: exactly(), RunE: needSubcommand,
	}
	cmd.AddCommand(newKeyspaceCreate(c), newKeyspaceList(c), newKeyspaceSet(c), newKeyspaceLimit(c),
		newKeyspaceDrop(c), newForceDrop(c), newLostWrites(c), newDismiss(c))
	return cmd
}

// needSubcommand returns the usage error for a command that only groups subcommands.
func needSubcommand(cmd *cobra.Command, _ []string) error {
	names := ""
	for _, sub := range cmd.Commands() {
		names += " " + sub.Name()
	}
	return usage("%s needs one of:%s", cmd.Name(), names)
}

func newKeyspaceCreate(c *invocation) *cobra.Command {
	var scheme string
	var partitions int
	var splitAt []string
	var keep string
	var replicas replicasFlag
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a keyspace",
		Long: `create creates a keyspace with one of three schemes:
  range       keys are ordered; partitions start at the --split-at keys and split further as they grow
  hash        keys are spread by hash over --partitions buckets
  revisioned  a single partition that serves etcd's API on nodes started with --etcd-listen ADDRESS=NAME;
              kvcli's put, get, transactions and similar commands work only with the other two schemes`,
		Args:              exactly("NAME"),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			q := kv.CreateKeyspace{Name: args[0], Partitions: partitions, Replicas: int(replicas)}
			if err := c.setScheme(&q, scheme, splitAt); err != nil {
				return err
			}
			var err error
			if q.Retention, err = parseRetention(keep); err != nil {
				return err
			}
			if q.Scheme == kv.SchemeRevisioned && q.Retention != 0 {
				return usage("--retention does not apply to a revisioned keyspace, which keeps old revisions until it is compacted")
			}
			return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
				if err := createKeyspace(ctx, db, q); err != nil {
					return err
				}
				r := output.Record{
					{Name: "name", Value: q.Name},
					{Name: "scheme", Value: q.Scheme.String()},
					{Name: "partitions", Value: max(q.Partitions, len(q.SplitAt)+1)},
					{Name: "retention", Value: retentionOf(q.Scheme, q.Retention)},
				}
				return c.one(append(r, replicas.fields()...), "name")
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&scheme, "scheme", "range", "partitioning scheme: range (ordered keys), hash (keys spread by hash) or revisioned (serves etcd's API)")
	f.IntVar(&partitions, "partitions", 0, "for the hash scheme, the permanent number of buckets; each bucket starts as one partition")
	f.StringArrayVar(&splitAt, "split-at", nil, "`KEY,...` for the range scheme, start a new partition at each of these keys; may be repeated")
	addRetention(f, &keep)
	replicas.add(f)
	c.mustComplete(cmd, "scheme", []string{"range", "hash", "revisioned"})
	return cmd
}

// createKeyspace creates a keyspace and waits until its partitions have leaders.
func createKeyspace(ctx context.Context, db *client.Client, q kv.CreateKeyspace) error {
	scheme := client.ByRange(q.SplitAt...)
	switch q.Scheme {
	case kv.SchemeHash:
		scheme = client.ByHash(q.Partitions)
	case kv.SchemeRevisioned:
		scheme = client.Revisioned()
	}
	return db.Admin().CreateKeyspace(ctx, q.Name, scheme,
		client.WithRetention(q.Retention), client.WithReplicas(q.Replicas))
}

// defaultRetention is the --retention value that selects the nodes' configured retention.
const defaultRetention = "default"

func addRetention(f *pflag.FlagSet, keep *string) {
	f.StringVar(keep, "retention", defaultRetention, "`DURATION` minimum time that overwritten values stay readable: 10m or more, or default to use the nodes' setting")
}

func parseRetention(s string) (time.Duration, error) {
	if s == defaultRetention {
		return 0, nil
	}
	d, err := units.ParseDuration(s)
	if err != nil {
		return 0, usage("--retention %q: must be a duration, such as 10m or 24h, or %s", s, defaultRetention)
	}
	if d == 0 {
		return 0, usage("--retention %q: must be 10m or more; for the nodes' setting, write %s", s, defaultRetention)
	}
	if err := kv.CheckRetention(d); err != nil {
		return 0, usage("--retention: %s", err.Message)
	}
	return d, nil
}

// untilCompacted is printed as the retention of a revisioned keyspace.
const untilCompacted = "compaction"

func retentionOf(scheme kv.Scheme, d time.Duration) string {
	if scheme == kv.SchemeRevisioned {
		return untilCompacted
	}
	return retentionText(d)
}

// retentionText formats a retention in the form that parseRetention accepts.
func retentionText(d time.Duration) string {
	if d == 0 {
		return defaultRetention
	}
	s := d.String()
	for _, none := range []string{"m0s", "h0m"} { // shorten 1h0m0s to 1h
		if rest, ok := strings.CutSuffix(s, none[1:]); ok && strings.HasSuffix(s, none) {
			s = rest
		}
	}
	return s
}

func newKeyspaceSet(c *invocation) *cobra.Command {
	var keep, quota, compact string
	var protect bool
	var replicas replicasFlag
	cmd := &cobra.Command{
		Use:               "set NAME [--retention DURATION] [--quota BYTES] [--auto-compact KEEP] [--replicas N] [--protect]",
		Short:             "Change a keyspace's retention, quota, automatic compaction, replicas or protection",
		Args:              exactly("NAME"),
		ValidArgsFunction: firstOnly(c.completeKeyspace),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !slices.ContainsFunc([]string{"retention", "quota", "auto-compact", "protect"}, cmd.Flags().Changed) &&
				replicas == 0 {
				return usage("specify a setting to change: --retention DURATION, --quota BYTES, --auto-compact KEEP, --replicas N or --protect")
			}
			d, err := parseRetention(keep)
			if err != nil {
				return err
			}
			history, err := parseAutoCompaction(compact)
			if err != nil {
				return err
			}
			bytesMax, err := parseQuota(quota)
			if err != nil {
				return err
			}
			return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
				r := output.Record{{Name: "name", Value: args[0]}}
				if cmd.Flags().Changed("retention") {
					err = db.Admin().SetRetention(ctx, args[0], d)
					r = append(r, output.Field{Name: "retention", Value: retentionText(d)})
				}
				if err == nil && cmd.Flags().Changed("quota") {
					err = db.Admin().SetQuota(ctx, args[0], bytesMax)
					r = append(r, quotaFields(kv.Quota{BytesMax: bytesMax})[0])
				}
				if err == nil && cmd.Flags().Changed("auto-compact") {
					err = db.Admin().SetAutoCompaction(ctx, args[0], history)
					r = append(r, autoCompactionField(history))
				}
				if err == nil && replicas != 0 {
					err = db.Admin().SetReplicas(ctx, args[0], int(replicas))
					r = append(r, replicas.fields()...)
				}
				if err == nil && cmd.Flags().Changed("protect") {
					_, err = c.restrict(ctx, db, kv.RestrictionChange{Keyspace: args[0], Protected: &protect})
					r = append(r, output.Field{Name: "protected", Value: protect})
				}
				if err != nil {
					return err
				}
				return c.one(r, "name")
			})
		},
	}
	addRetention(cmd.Flags(), &keep)
	replicas.add(cmd.Flags())
	cmd.Flags().BoolVar(&protect, "protect", false, "refuse to drop the keyspace; --protect=false allows it again")
	cmd.Flags().StringVar(&quota, "quota", noQuota, "`BYTES` maximum size of all keys and values, including old versions, such as 10GiB; for no limit, use "+noQuota)
	cmd.Flags().StringVar(&compact, "auto-compact", noAutoCompaction, "`KEEP` compact a revisioned keyspace automatically, keeping this much history: a duration such as 1h, a number of revisions such as 10000, or "+noAutoCompaction)
	return cmd
}

const noQuota = "none"

func parseQuota(s string) (int64, error) {
	if s == noQuota {
		return 0, nil
	}
	n, err := units.ParseBytes(s)
	if err != nil || n == 0 {
		return 0, usage("--quota %q: must be a positive size, such as 500MiB or 10GB, or %s", s, noQuota)
	}
	return n, nil
}

// quotaFields returns the quota and used fields, which are empty for a keyspace without a quota.
func quotaFields(q kv.Quota) output.Record {
	if q.BytesMax == 0 {
		return output.Record{{Name: "quota"}, {Name: "used"}}
	}
	return output.Record{{Name: "quota", Value: output.Size(q.BytesMax)}, {Name: "used", Value: output.Size(q.Bytes)}}
}

// quotasByKeyspace returns each keyspace's quota. It returns nil if the user is not an admin.
func quotasByKeyspace(ctx context.Context, db *client.Client) (map[kv.KeyspaceID]kv.Quota, error) {
	all, err := db.Admin().Quotas(ctx)
	if kv.KindOf(err) == kv.Denied {
		return nil, nil
	}
	quotas := map[kv.KeyspaceID]kv.Quota{}
	for _, q := range all {
		quotas[q.Keyspace] = q
	}
	return quotas, err
}

// hashPartitionsDefault is the number of buckets in a hash keyspace created without --partitions.
const hashPartitionsDefault = 16

func (c *invocation) setScheme(q *kv.CreateKeyspace, scheme string, splitAt []string) error {
	switch scheme {
	case "range":
		if q.Partitions != 0 {
			return usage("--partitions applies only to the hash scheme; use --split-at KEY,... to partition a range keyspace")
		}
		q.Scheme = kv.SchemeRange
	case "hash":
		if len(splitAt) > 0 {
			return usage("--split-at applies only to the range scheme; use --partitions N to partition a hash keyspace")
		}
		if q.Partitions == 0 {
			q.Partitions = hashPartitionsDefault
		}
		if q.Partitions < 1 || q.Partitions > kv.HashPartitionsMax {
			return usage("--partitions %d: must be between 1 and %d", q.Partitions, kv.HashPartitionsMax)
		}
		q.Scheme = kv.SchemeHash
	case "revisioned":
		if len(splitAt) > 0 || q.Partitions > 1 {
			return usage("a revisioned keyspace has one partition: omit --split-at and --partitions")
		}
		q.Scheme = kv.SchemeRevisioned
		q.Partitions = 1
	default:
		return usage("unknown scheme %q: use range, hash or revisioned", scheme)
	}
	for _, list := range splitAt {
		for _, word := range literal.SplitList(list) {
			b, err := c.parseKeyInline(word)
			if err != nil {
				return err
			}
			q.SplitAt = append(q.SplitAt, b)
		}
	}
	return nil
}

func newKeyspaceList(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List the keyspaces",
		Args:  exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
				t, err := db.Admin().Topology(ctx, "")
				if err != nil {
					return err
				}
				quotas, err := quotasByKeyspace(ctx, db)
				if err != nil {
					return err
				}
				compactions, err := autoCompactionsByKeyspace(ctx, db)
				if err != nil {
					return err
				}
				_, restrictions, err := restrictionsOf(ctx, db)
				if err != nil {
					return err
				}
				partitions := map[kv.KeyspaceID]int{}
				for _, p := range t.Partitions {
					partitions[p.Descriptor.Keyspace]++
				}
				raised := slices.ContainsFunc(t.Keyspaces, func(k kv.Keyspace) bool { return k.Replicas != 0 })
				l := c.list()
				for _, k := range t.Keyspaces {
					if k.Own() {
						continue
					}
					r := output.Record{
						{Name: "name", Value: k.Name},
						{Name: "id", Value: uint32(k.ID)},
						{Name: "scheme", Value: k.Scheme.String()},
						{Name: "partitions", Value: partitions[k.ID]},
						{Name: "retention", Value: retentionOf(k.Scheme, k.Retention)},
					}
					if len(quotas) > 0 {
						r = append(r, quotaFields(quotas[k.ID])...)
					}
					if len(compactions) > 0 {
						r = append(r, autoCompactionField(compactions[k.ID]))
					}
					if raised {
						r = append(r, output.Field{Name: "replicas", Value: cmp.Or(k.Replicas, kv.ReplicasDefault)})
					}
					if x := restrictions[k.ID]; len(restrictions) > 0 {
						r = append(append(r, limitFields(x)...), output.Field{Name: "protected", Value: x.Protected})
					}
					if err := l.Row(r); err != nil {
						return err
					}
				}
				return c.listed(l)
			})
		},
	}
}

func newKeyspaceDrop(c *invocation) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "drop NAME",
		Short: "Drop a keyspace with all its data",
		Long: `drop removes a keyspace. Its name can be reused immediately. Its data is deleted in the background after
the transactions that also involve other keyspaces have finished. If a partition without a leader blocks
the deletion, kvcli status reports it, and force-drop ends the wait.`,
		Args:              exactly("NAME"),
		ValidArgsFunction: firstOnly(c.completeKeyspace),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !yes {
				if err := c.confirm(lostByDrop(args[0]), "name", args[0], "dropped"); err != nil {
					return err
				}
			}
			return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
				if err := c.dropConfirmed(ctx, db, args[0]); err != nil {
					return err
				}
				return c.one(output.Record{{Name: "name", Value: args[0]}, {Name: "dropped", Value: true}}, "name")
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return cmd
}

// dropConfirmed drops a keyspace. The confirmation overrides the default protection of an internal
// keyspace, but not a protection that an admin has set.
func (c *invocation) dropConfirmed(ctx context.Context, db *client.Client, name string) error {
	err := db.Admin().DropKeyspace(ctx, name)
	if err == nil || kv.AsError(err).What != kv.InternalKeyspaceRule {
		return err
	}
	if _, err := c.restrict(ctx, db, kv.RestrictionChange{Keyspace: name, Protected: new(false)}); err != nil {
		return err
	}
	err = db.Admin().DropKeyspace(ctx, name)
	if err != nil {
		c.printNotice(fmt.Sprintf("keyspace %q is no longer protected: repeat the drop, or run kvcli keyspace set %s --protect", name, name))
	}
	return err
}

// lostByDrop describes the loss for the confirmation of a drop. That of an internal keyspace also
// affects the users of all other keyspaces.
func lostByDrop(keyspace string) string {
	effects := map[string]string{
		kv.KeyspaceExpiry:   ", without which the existing keys of all keyspaces never expire,",
		kv.KeyspaceLeases:   ", without which all leases and locks end,",
		kv.KeyspaceRequests: ", without which a retry with an idempotency key can be applied twice,",
	}
	return fmt.Sprintf("all data of keyspace %q%s", keyspace, effects[keyspace])
}

// confirm asks the user to type the name or ID of the object that is about to be destroyed. Without
// a terminal, it returns an error that asks for --yes.
func (c *invocation) confirm(what, label, name, done string) error {
	if c.app.mode != modePrompt && (!c.app.inTTY || !c.app.errTTY || c.app.mode == modeScript) {
		return usage("%s would be lost: add --yes to confirm", what)
	}
	question := fmt.Sprintf("%s will be lost; type its %s to confirm: ", output.Harmless([]byte(what)), label)
	answer, err := c.app.ask(c.ctx, question)
	if err != nil {
		return err
	}
	if answer != name {
		return usage("%q does not match %q: nothing was %s", answer, name, done)
	}
	return nil
}
