package cli

import (
	"bufio"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
)

func newJoin(c *invocation) *cobra.Command {
	var ttl time.Duration
	var updates bool
	cmd := &cobra.Command{
		Use:   "join GROUP NAME [DATA]",
		Short: "Be a member of a group until interrupted",
		Long: `join makes this process the member NAME of GROUP, and replaces any member with that name. It prints the
member's epoch as token and its lease, and remains a member until it is interrupted or cannot reach the cluster for --ttl.
Keys that are written with put --lease and that lease are deleted when the membership ends.`,
		Args: between(2, "GROUP", "NAME", "[DATA]"),
	}
	cmd.Flags().DurationVar(&ttl, "ttl", ttlDefault, "how long the membership lasts after this process last reached the cluster; at least 2s")
	cmd.Flags().BoolVar(&updates, "updates", false, "replace DATA with each line of standard input")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if updates && c.app.mode != modeOnce {
			return usage("--updates reads standard input, so it cannot be used in a prompt or script")
		}
		group, m := c.text(args[0]), client.Member{Name: c.text(args[1])}
		if len(args) > 2 {
			if m.Data, err = c.parseInline(args[2]); err != nil {
				return err
			}
		}
		ctx, fail := context.WithCancelCause(cmd.Context())
		defer fail(nil)
		var joined *client.Membership
		err = c.hold(ctx, "the membership of "+m.Name, c.within,
			func(taking context.Context, db *client.Client) (_ held, err error) {
				joined, err = db.Group(group).Join(taking, m, ttl)
				if err != nil {
					return held{}, err
				}
				if updates {
					go func() { // a read of standard input cannot be interrupted, so this ends with the process
						if err := updateFromLines(ctx, bufio.NewScanner(c.app.in), joined); err != nil {
							fail(err)
						}
					}()
				}
				return newHeld(joined.Member().Epoch, joined.Context(), joined.Leave), nil
			}, func(h held) output.Record {
				return output.Record{
					{Name: "group", Value: group},
					{Name: "name", Value: m.Name},
					{Name: "token", Value: h.Token},
					{Name: "lease", Value: leaseText(joined.Lease().ID())},
				}
			})
		if err == nil && cmd.Context().Err() == nil {
			err = context.Cause(ctx)
		}
		return err
	}
	return cmd
}

// updateFromLines makes each line the member's data.
func updateFromLines(ctx context.Context, lines *bufio.Scanner, m *client.Membership) error {
	for lines.Scan() {
		if err := m.Update(ctx, lines.Bytes()); err != nil {
			return withKind(err)
		}
	}
	if err := lines.Err(); err != nil {
		return usage("cannot read the member's data from standard input, whose lines are limited to 64 KiB: %v", err)
	}
	return nil
}

// followLeader prints one record each time the group's leader or its value changes, until ctx is
// canceled. The value and the token are empty while there is no leader.
func followLeader(ctx context.Context, c *invocation, group string) error {
	connecting, cancel := c.within(ctx)
	db, err := c.client(connecting)
	err = cause(connecting, err)
	cancel()
	if err != nil {
		return err
	}
	l := c.list()
	for m, err := range db.Group(group).WatchLeader(ctx) {
		if err != nil {
			return err
		}
		rec := leaderRecord(group, nil, 0)
		rec[1].Value = nil
		rec[2].Value = nil
		if m != nil {
			rec = leaderRecord(group, m.Data, m.Epoch)
		}
		if err := l.Row(rec); err != nil {
			return err
		}
		if err := l.Flush(); err != nil {
			return err
		}
	}
	return l.Close()
}
