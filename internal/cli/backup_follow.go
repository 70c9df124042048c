package cli

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/backup"
	"github.com/kvd-db/kvd/internal/cli/interrupt"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

// follow runs until it is interrupted or terminated, which is its normal end.
func (b *backupCommand) follow(cmd *cobra.Command, dest string, keep time.Duration) error {
	for _, name := range []string{"at", "since", "keyspace", "without-expiry", "accept-loss"} {
		if cmd.Flags().Changed(name) {
			return usage("--follow saves every change of the whole cluster: omit --%s", name)
		}
	}
	if err := b.begin(cmd); err != nil {
		return err
	}
	r, err := b.router(cmd.Context())
	if err != nil {
		return err
	}
	defer interrupt.Finishing()() // it saves the last writes
	err = backup.Follow(cmd.Context(), r, dest, backup.Schedule{Keep: keep}, b.options)
	if err != nil && cmd.Context().Err() != nil { // kvcli would only say that it was interrupted
		b.warn(kv.AsError(err).Message)
	}
	return err
}

func (b *backupCommand) forget(cmd *cobra.Command, dest string) error {
	if err := b.begin(cmd); err != nil {
		return err
	}
	r, err := b.router(cmd.Context())
	if err != nil {
		return err
	}
	return backup.Forget(cmd.Context(), r, dest, b.options)
}

func (b *backupCommand) listIntervals(cmd *cobra.Command, dest string) error {
	if err := b.begin(cmd); err != nil {
		return err
	}
	all, err := backup.List(cmd.Context(), dest, b.options)
	if k := kv.KindOf(err); k == kv.Corruption {
		return errors.New(kv.AsError(err).Message)
	} else if err != nil {
		return err
	} else if len(all) == 0 {
		return kv.Errorf(kv.NotFound, "%s has no restorable point yet: wait until the first full backup is complete", dest)
	}
	text := func(t kv.Timestamp) string {
		_, when, _ := strings.Cut(t.String(), "@")
		return when
	}
	l := b.list()
	for _, x := range all {
		err := l.Row(output.Record{
			{Name: "from", Value: text(x.From)},
			{Name: "to", Value: text(x.To)},
			{Name: "full_backups", Value: x.Fulls},
			{Name: "encrypted", Value: x.Encrypted},
		})
		if err != nil {
			return err
		}
	}
	return b.listed(l)
}

// keygen never overwrites a file, which may hold the only key of existing backups.
func (b *backupCommand) keygen(file string) error {
	identity, public, err := backup.NewKey()
	if err != nil {
		return err
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return kv.Errorf(kv.Exists, "%s already exists: specify a new file", file)
	} else if err != nil {
		return err
	}
	_, err = f.WriteString(identity)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	_, err = fmt.Fprintln(b.app.out, public)
	return err
}
