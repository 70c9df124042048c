package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/store"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/internal/units"
	"github.com/kvd-db/kvd/kv"
)

// lifetimeFlags holds the flags that say when a written key expires.
type lifetimeFlags struct {
	store.Lifetime
	lease string
	none  bool // --no-ttl
}

func (l *lifetimeFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.DurationVar(&l.TTL, "ttl", 0, "`DURATION` expire the key after this time, such as 10s or 7d, unless it is written again")
	f.BoolVar(&l.Keep, "keep-ttl", false, "keep the key's expiry time and lease; --ttl then applies only if it has none, or its time is up")
	f.BoolVar(&l.none, "no-ttl", false, "remove the key's expiry time and lease, as by default, but without checking for them and warning")
	f.StringVar(&l.lease, "lease", "", "`ID` delete the key when this lease ends, as printed by lease grant or join; this renews the lease once")
}

// check validates the flags, before any connection is made.
func (l *lifetimeFlags) check(cmd *cobra.Command) (err error) {
	if cmd.Flags().Changed("ttl") && (l.TTL <= 0 || l.TTL > kv.TTLMax) {
		return usage("--ttl %v: must be greater than 0 and at most %v; omit the flag for a key that never expires", l.TTL, kv.TTLMax)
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

// lifetime returns the lifetime that the checked flags specify.
func (l *lifetimeFlags) lifetime(ctx context.Context, c *invocation) (store.Lifetime, error) {
	life := l.Lifetime
	if l.lease == "" {
		return life, nil
	}
	id, _ := parseLease(l.lease)
	s, err := storeAs[store.Expirer](ctx, c)
	if err == nil {
		life.Lease, err = s.Lease(ctx, id)
	}
	return life, err
}

// addTo adds to a counter, with the lifetime that the flags specify.
func (l *lifetimeFlags) addTo(ctx context.Context, c *invocation, d store.Data, key []byte, n int64) (int64, store.Commit, error) {
	if !l.given() {
		return d.Add(ctx, key, n)
	}
	if err := outsideTransaction(c, "add with --ttl, --keep-ttl or --lease"); err != nil {
		return 0, store.Commit{}, err
	}
	s, err := storeAs[store.Expirer](ctx, c)
	if err != nil {
		return 0, store.Commit{}, err
	}
	life, err := l.lifetime(ctx, c)
	if err != nil {
		return 0, store.Commit{}, err
	}
	return s.AddFor(ctx, key, n, life)
}

// compareAndSet sets a key conditionally, with the lifetime that the flags specify.
func (l *lifetimeFlags) compareAndSet(ctx context.Context, c *invocation, d store.Data, key []byte, want kv.Expect, value []byte) (store.Commit, error) {
	if !l.given() {
		return d.CompareAndSet(ctx, key, want, value)
	}
	s, ok := d.(store.ExpiringSetter)
	if !ok {
		return store.Commit{}, usage("this store does not support cas with --ttl, --keep-ttl or --lease")
	}
	life, err := l.lifetime(ctx, c)
	if err != nil {
		return store.Commit{}, err
	}
	return s.CompareAndSetFor(ctx, key, want, value, life)
}

// plainWrites holds the keys that were written without a lifetime, by keyspace and key.
type plainWrites map[[2]string]store.Lifetimes

// warnOfRemoval warns if a write made an expiring key permanent. It looks at the replaced version
// after the commit, so that it can neither delay nor fail the write.
func (l *lifetimeFlags) warnOfRemoval(ctx context.Context, c *invocation, key []byte, done store.Commit) {
	s, _ := c.store(ctx) // the write has opened it
	lifetimes, ok := s.(store.Lifetimes)
	switch name := [2]string{keyspaceOf(c, s), string(key)}; {
	case l.none || l.given() || !ok:
		delete(c.app.plain, name)
	case done.Version == store.Buffered:
		c.app.plain[name] = lifetimes
	default:
		plainWrites{name: lifetimes}.warn(ctx, c, done)
	}
}

// warn reports the keys that had a lifetime before a commit. It gives up after timeCheckMax.
func (w plainWrites) warn(ctx context.Context, c *invocation, done store.Commit) {
	ctx, cancel := context.WithTimeout(store.WithTrace(ctx, nil), timeCheckMax)
	defer cancel()
	const remedy = "--keep-ttl keeps them, and --no-ttl omits this warning"
	for name, s := range w {
		switch life, err := s.LifetimeAt(ctx, []byte(name[1]), done.Version-1); {
		case err == nil && !life.Over && (life.End != 0 || life.Lease != 0) && permanentAt(ctx, s, []byte(name[1]), done.Version):
			warnf(c, "this write removes the TTL or lease of %s, so it will not expire: %s", literal.Format([]byte(name[1])), remedy)
		case ctx.Err() != nil && len(w) > 1:
			warnf(c, "there was no time to check all writes for TTLs and leases that they remove: %s", remedy)
			return
		}
	}
}

// permanentAt reports whether a key exists without a lifetime after a commit. A later command of the
// transaction may have deleted or renewed it.
func permanentAt(ctx context.Context, s store.Lifetimes, key []byte, at kv.Timestamp) bool {
	if b, ok := s.(store.Browser); ok {
		for v, err := range b.Versions(ctx, key, store.Range{Bound: store.Bound{At: at}, Limit: 1, KeysOnly: true}) {
			if err == nil && v.Deleted {
				return false
			}
		}
	}
	life, _ := s.LifetimeAt(ctx, key, at) // after an error, the write's own flags are the best evidence
	return life.End == 0 && life.Lease == 0
}

// withExpirer calls do with the store and the parsed key, outside a transaction.
func withExpirer(c *invocation, cmd *cobra.Command, key string, do func(context.Context, store.Expirer, []byte) error) error {
	if err := outsideTransaction(c, cmd.Name()); err != nil {
		return err
	}
	words, err := c.parse(key)
	if err != nil {
		return err
	}
	open := func(ctx context.Context) (store.Expirer, error) { return storeAs[store.Expirer](ctx, c) }
	return within(cmd.Context(), c, open, func(ctx context.Context, s store.Expirer) error { return do(ctx, s, words[0]) })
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
			return withExpirer(c, cmd, args[0], func(ctx context.Context, s store.Expirer, key []byte) error {
				at, ok, err := s.ExpiresAt(ctx, key)
				if err != nil {
					return err
				}
				rec := output.Record{{Name: "key", Value: output.Bytes(key)}, {Name: "expires"}, {Name: "left", Value: (*time.Duration)(nil)}}
				if ok {
					rec[1].Value, rec[2].Value = at, max(at.Sub(s.Now()), 0).Round(time.Millisecond)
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
			return withExpirer(c, cmd, args[0], func(ctx context.Context, s store.Expirer, key []byte) error {
				done, err := s.Renew(ctx, key, ttl)
				if err != nil {
					return err
				}
				return c.written(key, done)
			})
		},
	}
}
