package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/interrupt"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/units"
	"github.com/kvd-db/kvd/kv"
)

func newLease(c *invocation) *cobra.Command {
	cmd := &cobra.Command{
		Use: "lease", Short: "Grant, keep alive, revoke and list leases", Args: exactly(), RunE: needSubcommand,
		Long: `A lease expires when its TTL has passed since it was last renewed. Groups and locks are built on leases,
and your own programs can use them through package client. These leases are separate from the leases of
etcd clients, which belong to a revisioned keyspace.`,
	}
	cmd.AddCommand(newLeaseGrant(c), newLeaseKeepAlive(c), newLeaseRevoke(c), newLeaseList(c))
	return cmd
}

// leaseText formats a lease ID in the form that parseLease accepts.
func leaseText(id client.LeaseID) string { return strconv.FormatUint(uint64(id), 16) }

func parseLease(s string) (client.LeaseID, error) {
	id, err := strconv.ParseUint(strings.TrimPrefix(s, "0x"), 16, 64)
	if decimal, bad := strconv.ParseInt(s, 10, 64); err != nil && bad == nil && decimal > 0 { // as the APIs print it
		return client.LeaseID(decimal), nil
	}
	if err != nil || id == 0 {
		return 0, usage("%q is not a lease ID: use the hexadecimal number that kvcli lease grant printed", s)
	}
	return client.LeaseID(id), nil
}

func leaseRecord(l client.LeaseInfo) output.Record {
	return output.Record{
		{Name: "id", Value: leaseText(l.ID)},
		{Name: "ttl", Value: l.TTL},
		{Name: "left", Value: l.Left.Round(time.Millisecond)},
	}
}

func newLeaseGrant(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "grant TTL",
		Short: "Create a lease that expires after TTL (such as 60s) unless it is kept alive",
		Args:  exactly("TTL"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ttl, err := units.ParseDuration(args[0])
			if err != nil || ttl <= 0 {
				return usage("%q is not a valid lease TTL: use a positive duration such as 60s", args[0])
			}
			return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
				l, err := db.GrantLease(ctx, ttl)
				if err != nil {
					return err
				}
				l.Detach()
				return c.one(leaseRecord(client.LeaseInfo{ID: l.ID(), TTL: l.TTL(), Left: l.TTL()}), "id")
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
			return c.hold(cmd.Context(), "lease "+args[0], c.within,
				func(ctx context.Context, db *client.Client) (held, error) {
					return keepAlive(ctx, db, id)
				}, func(held) output.Record { return output.Record{{Name: "id", Value: leaseText(id)}} })
		},
	}
}

func newLeaseRevoke(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "revoke ID",
		Short: "Revoke a lease and release everything attached to it",
		Args:  exactly("ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseLease(args[0])
			if err != nil {
				return err
			}
			return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
				if err := db.RevokeLease(ctx, id); err != nil {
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
		Short: "List all leases, including the leases of groups and locks",
		Args:  exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
				all, err := db.Leases(ctx)
				if err != nil {
					return err
				}
				l := c.list().Like(leaseRecord(client.LeaseInfo{}))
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

const ttlUsage = "how long the lock or leadership lasts after this process last reached the cluster; at least 2s"

// ttlDefault is long enough to outlast a leader election or a pause on a busy machine.
const ttlDefault = 10 * time.Second

func newElect(c *invocation) *cobra.Command {
	var ttl time.Duration
	var follow bool
	cmd := &cobra.Command{
		Use:   "elect NAME [VALUE]",
		Short: "Become the leader of a group until interrupted, or show the current leader",
		Long: `elect joins the group NAME and waits until this process is its leader. It then prints the fencing token
and remains the leader until it is interrupted or cannot reach the cluster for --ttl. Other processes can
read VALUE, which might be the leader's address.

Without VALUE, elect only prints the current leader. The exit code is 3 if the group has no leader.`,
		Args: between(1, "NAME", "[VALUE]"),
		RunE: func(cmd *cobra.Command, args []string) error {
			args[0] = c.text(args[0])
			switch {
			case follow && len(args) > 1:
				return usage("--follow only watches the leader: omit VALUE")
			case follow:
				return followLeader(cmd.Context(), c, args[0])
			case len(args) == 1:
				return c.leader(cmd, args[0])
			}
			value, err := c.parseInline(args[1])
			if err != nil {
				return err
			}
			return c.hold(cmd.Context(), "the leadership of "+args[0], context.WithCancel,
				func(ctx context.Context, db *client.Client) (held, error) {
					return elect(ctx, db, args[0], value, ttl)
				}, func(h held) output.Record { return leaderRecord(args[0], value, h.Token) })
		},
	}
	cmd.Flags().DurationVar(&ttl, "ttl", ttlDefault, ttlUsage)
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep running, and print the leader whenever it or its value changes")
	return cmd
}

func leaderRecord(group string, value []byte, token uint64) output.Record {
	return output.Record{
		{Name: "name", Value: group}, {Name: "value", Value: output.Bytes(value)}, {Name: "token", Value: token},
	}
}

func (c *invocation) leader(cmd *cobra.Command, group string) error {
	return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
		m, err := db.Group(group).Leader(ctx)
		if err != nil {
			return err
		}
		if m == nil {
			return kv.Errorf(kv.NotFound, "group %q has no leader", group)
		}
		return c.one(leaderRecord(group, m.Data, m.Epoch), "value")
	})
}

func newMembers(c *invocation) *cobra.Command {
	var follow bool
	cmd := &cobra.Command{
		Use:   "members GROUP",
		Short: "List the member processes of a group",
		Args:  exactly("GROUP"),
		RunE: func(cmd *cobra.Command, args []string) error {
			args[0] = c.text(args[0])
			if follow {
				return c.followMembers(cmd.Context(), args[0])
			}
			return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
				for all, err := range db.Group(args[0]).Watch(ctx) {
					if err != nil {
						return err
					}
					l := c.list().Like(memberRecord(&client.Member{}))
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
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep running, and print the full member list whenever it changes")
	return cmd
}

func memberRecord(m *client.Member) output.Record {
	return output.Record{
		{Name: "name", Value: m.Name}, {Name: "data", Value: output.Bytes(m.Data)}, {Name: "epoch", Value: m.Epoch},
	}
}

// followMembers prints one record each time the group's membership changes, until ctx is canceled.
func (c *invocation) followMembers(ctx context.Context, group string) error {
	connecting, cancel := c.within(ctx)
	db, err := c.client(connecting)
	err = cause(connecting, err)
	cancel()
	if err != nil {
		return err
	}
	l := c.list()
	for all, err := range db.Group(group).Watch(ctx) {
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
func (c *invocation) hold(ctx context.Context, what string, waitLimit func(
	context.Context,
) (context.Context, context.CancelFunc),
	take func(context.Context, *client.Client) (held, error), record func(held) output.Record,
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
		return lostError(what, h)
	case <-ctx.Done():
		return c.releaseHeld(ctx, what, h)
	}
}

// take connects within --timeout and then calls take under the context from waitLimit.
func (c *invocation) take(ctx context.Context, waitLimit func(context.Context) (context.Context, context.CancelFunc),
	take func(context.Context, *client.Client) (held, error),
) (held, error) {
	connecting, cancel := c.within(ctx)
	db, err := c.client(connecting)
	err = cause(connecting, err)
	cancel()
	if err != nil {
		return held{}, err
	}
	waiting, cancel := waitLimit(ctx)
	defer cancel()
	h, err := take(waiting, db)
	return h, cause(waiting, withKind(err))
}

// releaseHeld releases h even if ctx is canceled. It fails if h was lost, and sends no request if
// that is already known, because the cluster may then be unreachable.
func (c *invocation) releaseHeld(ctx context.Context, what string, h held) error {
	select {
	case <-h.Lost:
		return lostError(what, h)
	default:
	}
	ctx, stop := interrupt.Linger(ctx) // an unreleased lease expires
	defer stop()
	ctx, cancel := c.within(ctx)
	defer cancel()
	err := withKind(h.Release(ctx))
	if kv.KindOf(err) == kv.NoLease {
		return lostError(what, h)
	}
	return cause(ctx, err)
}

// lostError has the same exit code for every cause, because scripts test for it.
func lostError(what string, h held) error {
	if h.Refusal != nil && h.Refusal() != nil {
		return kv.Errorf(kv.NoLease, "%s was lost, because its renewal was not allowed: %v", what, h.Refusal())
	}
	return kv.Errorf(kv.NoLease, "%s", fmt.Sprintf("%s was lost: it was revoked, or the cluster could not be reached in time to renew it", what))
}
