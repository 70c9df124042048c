package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/transfer"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/internal/units"
	"github.com/kvd-db/kvd/kv"
)

// lifetimeFlags holds the flags that say when a written key expires.
type lifetimeFlags struct {
	ttl   time.Duration
	keep  bool
	lease string
	none  bool // --no-ttl
}

// addForNewKey adds the flags that do not refer to a key's earlier lifetime.
func (l *lifetimeFlags) addForNewKey(cmd *cobra.Command) {
	f := cmd.Flags()
	f.DurationVar(&l.ttl, "ttl", 0, "`DURATION` expire the key after this time, such as 10s or 7d, unless it is written again")
	f.StringVar(&l.lease, "lease", "", "`ID` delete the key when this lease ends, as printed by lease grant or join; this renews the lease once")
}

func (l *lifetimeFlags) add(cmd *cobra.Command) {
	l.addForNewKey(cmd)
	f := cmd.Flags()
	f.BoolVar(&l.keep, "keep-ttl", false, "keep the key's expiry time and lease, as add does by default; --ttl then applies only if it has none")
	f.BoolVar(&l.none, "no-ttl", false, "remove the key's expiry time and lease; put and cas do so by default, but then warn")
}

// check validates the flags, before any connection is made.
func (l *lifetimeFlags) check(cmd *cobra.Command) (err error) {
	if cmd.Flags().Changed("ttl") && (l.ttl <= 0 || l.ttl > kv.TTLMax) {
		return usage("--ttl %v: must be greater than 0 and at most %v; omit the flag for a key that never expires", l.ttl, kv.TTLMax)
	}
	if l.none && l.given() {
		return usage("--no-ttl cannot be combined with --ttl, --keep-ttl or --lease")
	}
	if cmd.Flags().Changed("lease") {
		_, err = parseLease(l.lease)
	}
	return err
}

// given reports whether the flags give the key a lifetime.
func (l *lifetimeFlags) given() bool { return *l != lifetimeFlags{none: l.none} }

// options returns the write options that the checked flags specify. It renews their lease once.
func (l *lifetimeFlags) options(ctx context.Context, c *invocation) (opts []client.WriteOption, _ error) {
	if l.keep {
		opts = append(opts, client.KeepTTL())
	}
	if l.none {
		opts = append(opts, client.NoTTL())
	}
	if l.ttl != 0 {
		opts = append(opts, client.WithTTL(l.ttl))
	}
	if l.lease == "" {
		return opts, nil
	}
	id, _ := parseLease(l.lease)
	db, err := c.client(ctx)
	if err != nil {
		return nil, err
	}
	lease, err := db.KeepAlive(ctx, id)
	if err != nil {
		return nil, withKind(err)
	}
	lease.Detach()
	return append(opts, client.WithLease(lease)), nil
}

// plainWrites holds the keys that were written without a lifetime, by keyspace and key.
type plainWrites map[[2]string]*client.Client

// warnOfRemoval warns if a write made an expiring key permanent. It looks at the replaced version
// after the commit, so that it can neither delay nor fail the write.
func (l *lifetimeFlags) warnOfRemoval(ctx context.Context, c *invocation, key []byte, done client.Commit) {
	db, _ := c.client(ctx) // the write has opened it
	switch name := [2]string{db.Keyspace(), string(key)}; {
	case l.none || l.given():
		delete(c.app.plain, name)
	case done.Timestamp == client.Buffered:
		c.app.plain[name] = db
	default:
		plainWrites{name: db}.warn(ctx, c, done)
	}
}

// warn reports the keys that had a lifetime before a commit. It gives up after timeCheckMax.
func (w plainWrites) warn(ctx context.Context, c *invocation, done client.Commit) {
	ctx, cancel := context.WithTimeout(withTrace(ctx, nil), timeCheckMax)
	defer cancel()
	const remedy = "--keep-ttl keeps them, and --no-ttl omits this warning"
	for name, db := range w {
		switch life, err := transfer.KeyspaceOf(db).LifetimeAt(ctx, []byte(name[1]), done.Timestamp-1); {
		case err == nil && !life.Over && (life.End != 0 || life.Lease != 0) &&
			permanentAt(ctx, db, []byte(name[1]), done.Timestamp):
			warnf(c, "this write removes the TTL or lease of %s, so it will not expire: %s", literal.FormatKey([]byte(name[1])), remedy)
		case ctx.Err() != nil && len(w) > 1:
			warnf(c, "there was no time to check all writes for TTLs and leases that they remove: %s", remedy)
			return
		}
	}
}

// permanentAt reports whether a key exists without a lifetime after a commit. A later command of the
// transaction may have deleted or renewed it.
func permanentAt(ctx context.Context, db *client.Client, key []byte, at kv.Timestamp) bool {
	for v, err := range db.History(ctx, key, client.WithBound(client.At(at)), client.Limit(1), client.KeysOnly()) {
		if err == nil && v.Deleted {
			return false
		}
	}
	// After an error, the write's own flags are the best evidence.
	life, _ := transfer.KeyspaceOf(db).LifetimeAt(ctx, key, at)
	return life.End == 0 && life.Lease == 0
}

// addWithExpiry adds the flag of reads that sets Pair.Expires.
func addWithExpiry(cmd *cobra.Command, wanted *bool) {
	cmd.Flags().BoolVar(wanted, "with-expiry", false, "also print the time at which each key expires; not in a transaction")
}

// withExpiry appends the expiry time of p to its row, if that is wanted.
func withExpiry(rec output.Record, p client.Pair, wanted bool) output.Record {
	switch {
	case !wanted:
		return rec
	case p.Expires.IsZero():
		return append(rec, output.Field{Name: "expires"})
	}
	return append(rec, output.Field{Name: "expires", Value: p.Expires})
}

// withOneKey calls do with the client and the parsed key, outside a transaction.
func withOneKey(
	c *invocation, cmd *cobra.Command, key string, do func(context.Context, *client.Client, []byte) error,
) error {
	if err := outsideTransaction(c, cmd.Name()); err != nil {
		return err
	}
	words, err := c.parse(key)
	if err != nil {
		return err
	}
	return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
		return withKey(words[0], do(ctx, db, words[0]))
	})
}

func newTTL(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "ttl KEY",
		Short: "Show when a key expires; exit code 3 if it is missing",
		Long: `ttl prints the time at which KEY expires, and the time left until then, in cluster time. Both are
empty for a key without a TTL.`,
		Args:              exactly("KEY"),
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			return withOneKey(c, cmd, args[0], func(ctx context.Context, db *client.Client, key []byte) error {
				at, ok, err := db.ExpiresAt(ctx, key)
				if err != nil {
					return err
				}
				rec := output.Record{
					{Name: "key", Value: output.Key(key)},
					{Name: "expires"},
					{Name: "left", Value: (*time.Duration)(nil)},
				}
				if ok {
					now := time.UnixMilli(db.Admin().Router().Present().UnixMillis()) // cluster time, which at is in
					rec[1].Value = at
					rec[2].Value = max(at.Sub(now), 0).Round(time.Millisecond)
				}
				return c.one(rec, "expires")
			})
		},
	}
}

func newRenew(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:               "renew KEY TTL",
		Short:             "Make a key expire TTL from now, and keep its value; exit code 3 if it is missing",
		Args:              exactly("KEY", "TTL"),
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			ttl, err := units.ParseDuration(args[1])
			if err != nil || ttl <= 0 || ttl > kv.TTLMax {
				return usage("%q is not a valid TTL: use a positive duration such as 30m or 7d, of at most 100 years", args[1])
			}
			return withOneKey(c, cmd, args[0], func(ctx context.Context, db *client.Client, key []byte) error {
				done, err := db.Renew(ctx, key, ttl)
				if err != nil {
					return err
				}
				return c.written(key, done)
			})
		},
	}
}
