package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/cmd/kvcli/output"
	"github.com/kvd-db/kvd/cmd/kvcli/store"
	"github.com/kvd-db/kvd/kv"
)

func newLease(c *invocation) *cobra.Command {
	cmd := &cobra.Command{
		Use: "lease", Short: "Grant, keep alive, revoke and list leases", Args: exactly(), RunE: needSubcommand,
		Long: `A lease lasts for its time after it was last renewed. Groups and locks stand on leases, and so
can programs of your own: see package client. They are not those of etcd's clients, which each
revisioned keyspace has for itself.`,
	}
	cmd.AddCommand(newLeaseGrant(c), newLeaseKeepAlive(c), newLeaseRevoke(c), newLeaseList(c))
	return cmd
}

// leaseText formats a lease ID in the form that parseLease accepts.
func leaseText(id client.LeaseID) string { return strconv.FormatUint(uint64(id), 16) }

func parseLease(s string) (client.LeaseID, error) {
	id, err := strconv.ParseUint(s, 16, 64)
	if err != nil || id == 0 {
		return 0, usage("%q is no lease: it is a number in hexadecimal, as kvcli lease grant prints it", s)
	}
	return client.LeaseID(id), nil
}

func leaseRecord(l store.Lease) output.Record {
	return output.Record{{Name: "id", Value: leaseText(l.ID)}, {Name: "ttl", Value: l.TTL}, {Name: "left", Value: l.Left.Round(time.Millisecond)}}
}

func newLeaseGrant(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "grant TTL",
		Short: "Make a lease that lasts for a duration like 60s, unless it is kept alive",
		Args:  exactly("TTL"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ttl, err := time.ParseDuration(args[0])
			if err != nil || ttl <= 0 {
				return usage("%q is no duration for a lease: it is one like 60s", args[0])
			}
			return c.withStore(cmd, func(ctx context.Context, s store.Store) error {
				l, err := s.GrantLease(ctx, ttl)
				if err != nil {
					return err
				}
				return c.one(leaseRecord(l), "id")
			})
		},
	}
}

func newLeaseKeepAlive(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "keepalive ID",
		Short: "Renew a lease until this command is interrupted",
		Args:  exactly("ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseLease(args[0])
			if err != nil {
				return err
			}
			return c.hold(cmd.Context(), "lease "+args[0], c.within, func(ctx context.Context, s store.Store) (store.Held, error) {
				return s.KeepAlive(ctx, id)
			}, func(store.Held) output.Record { return output.Record{{Name: "id", Value: leaseText(id)}} })
		},
	}
}

func newLeaseRevoke(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "revoke ID",
		Short: "End a lease, and all that is bound to it",
		Args:  exactly("ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseLease(args[0])
			if err != nil {
				return err
			}
			return c.withStore(cmd, func(ctx context.Context, s store.Store) error {
				if err := s.RevokeLease(ctx, id); err != nil {
					return err
				}
				return c.one(output.Record{{Name: "id", Value: leaseText(id)}, {Name: "revoked", Value: true}}, "id")
			})
		},
	}
}

func newLeaseList(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List the leases, also those of groups and locks",
		Args:  exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.withStore(cmd, func(ctx context.Context, s store.Store) error {
				all, err := s.Leases(ctx)
				if err != nil {
					return err
				}
				l := c.list().Like(leaseRecord(store.Lease{}))
				for _, x := range all {
					if err := l.Row(leaseRecord(x)); err != nil {
						return err
					}
				}
				return c.listed(l)
			})
		},
	}
}

const ttlUsage = "how long it lasts after this process has last reached the cluster; 2s at least"

// ttlDefault is long enough to outlast a leader election or a pause on a busy machine.
const ttlDefault = 10 * time.Second

func newElect(c *invocation) *cobra.Command {
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "elect NAME [VALUE]",
		Short: "Lead a group until interrupted; without a value: tell who leads it",
		Long: `elect joins the group NAME and waits until this process leads it. Then it prints the fencing
token, and leads until it is interrupted, or does not reach the cluster for --ttl. Others see the
value, for example an address. Without a value it only prints who leads; nobody is exit code 3.`,
		Args: between(1, "NAME", "[VALUE]"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return c.leader(cmd, args[0])
			}
			value, err := c.parseInline(args[1])
			if err != nil {
				return err
			}
			return c.hold(cmd.Context(), "the leadership of "+args[0], context.WithCancel, func(ctx context.Context, s store.Store) (store.Held, error) {
				return s.Elect(ctx, args[0], value, ttl)
			}, func(h store.Held) output.Record { return leaderRecord(args[0], value, h.Token) })
		},
	}
	cmd.Flags().DurationVar(&ttl, "ttl", ttlDefault, ttlUsage)
	return cmd
}

func leaderRecord(group string, value []byte, token uint64) output.Record {
	return output.Record{{Name: "name", Value: group}, {Name: "value", Value: output.Bytes(value)}, {Name: "token", Value: token}}
}

func (c *invocation) leader(cmd *cobra.Command, group string) error {
	return c.withStore(cmd, func(ctx context.Context, s store.Store) error {
		m, err := s.Leader(ctx, group)
		if err != nil {
			return err
		}
		if m == nil {
			return kv.Errorf(kv.NotFound, "nobody leads %q", group)
		}
		return c.one(leaderRecord(group, m.Data, m.Epoch), "value")
	})
}

func newMembers(c *invocation) *cobra.Command {
	var follow bool
	cmd := &cobra.Command{
		Use:   "members GROUP",
		Short: "List the processes of a group",
		Args:  exactly("GROUP"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if follow {
				return c.followMembers(cmd.Context(), args[0])
			}
			return c.withStore(cmd, func(ctx context.Context, s store.Store) error {
				for all, err := range s.Members(ctx, args[0]) {
					if err != nil {
						return err
					}
					l := c.list().Like(memberRecord(&store.Member{}))
					for i := range all {
						if err := l.Row(memberRecord(&all[i])); err != nil {
							return err
						}
					}
					return c.listed(l)
				}
				return nil
			})
		},
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "go on, and print all of them whenever that changes")
	return cmd
}

func memberRecord(m *store.Member) output.Record {
	return output.Record{{Name: "name", Value: m.Name}, {Name: "data", Value: output.Bytes(m.Data)}, {Name: "epoch", Value: m.Epoch}}
}

// followMembers prints one record each time the group's membership changes, until ctx is canceled.
func (c *invocation) followMembers(ctx context.Context, group string) error {
	connecting, cancel := c.within(ctx)
	s, err := c.store(connecting)
	err = cause(connecting, err)
	cancel()
	if err != nil {
		return err
	}
	l := c.list()
	for all, err := range s.Members(ctx, group) {
		if err != nil {
			return err
		}
		members := make([]output.Record, len(all))
		for i := range all {
			members[i] = memberRecord(&all[i])
		}
		if err := l.Row(output.Record{{Name: "group", Value: group}, {Name: "members", Value: members}}); err != nil {
			return err
		}
		if err := l.Flush(); err != nil {
			return err
		}
	}
	return l.Close()
}

// hold acquires a lease, lock or leadership with take, prints its record, and holds it until the
// command is interrupted. waitLimit limits the wait to acquire it, and what names it in errors.
func (c *invocation) hold(ctx context.Context, what string, waitLimit func(context.Context) (context.Context, context.CancelFunc),
	take func(context.Context, store.Store) (store.Held, error), record func(store.Held) output.Record,
) error {
	h, err := c.take(ctx, waitLimit, take)
	if err != nil {
		return err
	}
	if err := c.one(record(h), "token"); err != nil {
		return err
	}
	select {
	case <-h.Lost:
		return lostError(what)
	case <-ctx.Done():
		return c.releaseHeld(ctx, h)
	}
}

// take connects within --timeout and then calls take under the context from waitLimit.
func (c *invocation) take(ctx context.Context, waitLimit func(context.Context) (context.Context, context.CancelFunc),
	take func(context.Context, store.Store) (store.Held, error),
) (store.Held, error) {
	connecting, cancel := c.within(ctx)
	s, err := c.store(connecting)
	err = cause(connecting, err)
	cancel()
	if err != nil {
		return store.Held{}, err
	}
	waiting, cancel := waitLimit(ctx)
	defer cancel()
	h, err := take(waiting, s)
	return h, cause(waiting, err)
}

// releaseHeld releases h even if ctx is canceled. It does nothing if h is already lost, because the
// cluster may then be unreachable.
func (c *invocation) releaseHeld(ctx context.Context, h store.Held) error {
	select {
	case <-h.Lost:
		return nil
	default:
	}
	ctx, cancel := c.within(context.WithoutCancel(ctx))
	defer cancel()
	return cause(ctx, h.Release(ctx))
}

func lostError(what string) error {
	return kv.Errorf(kv.NoLease, "%s", fmt.Sprintf("%s was lost: the cluster could not be reached in time, or somebody has revoked it", what))
}
