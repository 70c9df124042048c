package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/internal/queues"
	"github.com/kvd-db/kvd/kv"
)

func newHolders(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "holders [NAME]",
		Short: "List the holder and the waiters of a lock, or of all locks",
		Long: `holders lists the processes that hold or await the lock NAME, or any lock. The holder has the position 0,
and the waiters receive the lock in the order of their positions. kvcli lease revoke removes either.

Each client reports its own user, host, process ID and program. The cluster does not verify them, and
clients before 0.7.0 report none.`,
		Args: between(0, "[NAME]"),
		RunE: func(cmd *cobra.Command, args []string) error {
			name := ""
			if len(args) > 0 {
				name = c.text(args[0])
			}
			return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
				locks, err := readLocks(ctx, db, name)
				if err != nil {
					return err
				}
				l := c.list().Like(contenderRecord("", 0, queues.Entry{}))
				for _, lock := range locks {
					for position, e := range lock.Entries {
						err := l.Row(contenderRecord(lock.Name, position, e))
						if err != nil {
							return err
						}
					}
				}
				return c.listed(l)
			})
		},
	}
}

// readLocks returns the queue of a lock if it is held, or of all held locks if name is empty.
func readLocks(ctx context.Context, db *client.Client, name string) (locks []queues.Queue, _ error) {
	r, err := queues.Open(ctx, db.Admin().Router())
	if err == nil {
		locks, err = r.Read(ctx, queues.Locks, name)
	}
	if err != nil && err.Kind != kv.NotFound {
		return nil, err
	}
	return locks, nil
}

func contenderRecord(lock string, position int, e queues.Entry) output.Record {
	p, state := e.Process(), "waits"
	if position == 0 {
		state = "holds"
	}
	var pid any
	if p.PID != 0 {
		pid = uint64(p.PID)
	}
	return output.Record{
		{Name: "name", Value: output.Bytes(lock)},
		{Name: "position", Value: position},
		{Name: "state", Value: state},
		{Name: "reported", Value: output.Record{
			{Name: "user", Value: p.User},
			{Name: "host", Value: p.Host},
			{Name: "pid", Value: pid},
			{Name: "program", Value: p.Program},
		}},
		{Name: "lease", Value: leaseText(e.Lease)},
		{Name: "token", Value: uint64(e.Token)},
	}
}

// describeHolder returns a clause about the holder and the waiters of a lock. It returns "" if the lock
// is free or cannot be read, because the clause only adds to another message.
func describeHolder(ctx context.Context, db *client.Client, name string) string {
	locks, _ := readLocks(ctx, db, name)
	if len(locks) == 0 {
		return ""
	}
	holder := locks[0].Entries[0]
	p, text := holder.Process(), "its holder has the lease "+leaseText(holder.Lease)
	var facts []string
	for _, f := range [][2]string{{"user", p.User}, {"host", p.Host}, {"program", p.Program}} {
		if f[1] != "" {
			facts = append(facts, f[0]+" "+literal.Format([]byte(f[1])))
		}
	}
	if p.PID != 0 {
		facts = append(facts, fmt.Sprint("PID ", p.PID))
	}
	if len(facts) > 0 {
		text += " and reports " + strings.Join(facts, ", ")
	}
	waiters := len(locks[0].Entries) - 1
	if waiters > 0 {
		text += "; kvcli holders lists its " + plural(int64(waiters), "waiter")
	}
	return text
}

// announceWait tells a user at a terminal for whom a lock will wait.
func (c *invocation) announceWait(ctx context.Context, db *client.Client, name string) {
	if !c.app.errTTY {
		return
	}
	ctx, cancel := c.within(ctx)
	defer cancel()
	holder := describeHolder(ctx, db, name)
	if holder != "" {
		c.printNotice(fmt.Sprintf("waiting for the lock %q: %s", name, holder))
	}
}
