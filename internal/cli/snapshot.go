package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/backup"
	"github.com/kvd-db/kvd/internal/cli/interrupt"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/transfer"
	"github.com/kvd-db/kvd/internal/etcd/snapshot"
	"github.com/kvd-db/kvd/kv"
)

// importSnapshot creates a revisioned keyspace from an etcd snapshot file. It reads the file twice,
// so that unsupported content is found before anything is written.
func (c *invocation) importSnapshot(
	cmd *cobra.Command, path string, revisions backup.Revisions, retryFor time.Duration, skipUsers bool,
) (err error) {
	others := "from-dir jsonl json csv encoding prefix workers verify strict records allow-skipped allow-replaced without-expiry ignore-field"
	for _, other := range append(strings.Fields(others), csvFlags...) {
		if cmd.Flags().Changed(other) {
			return usage("--etcd-snapshot and --%s are mutually exclusive", other)
		}
	}
	if c.globals.keyspace == "" {
		return usage("specify the keyspace to create with --keyspace NAME; by default, --etcd-listen serves the keyspace \"etcd\"")
	}
	file, err := interrupt.Call(cmd.Context(), func() (*snapshot.File, error) { return snapshot.Open(path) })
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	var auth *kv.EtcdAuth
	if !skipUsers {
		if auth, err = file.Auth(); err != nil {
			return fmt.Errorf("%s: %w; %s", path, err, skipUsersAdvice)
		}
	}
	reading, writing := c.progressMeter("read"), c.progressMeter("imported")
	h, err := transfer.ReadHistory(cmd.Context(), file, transfer.Options{Progress: reading.show})
	reading.clear()
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	opening, cancel := c.within(cmd.Context())
	defer cancel()
	db, err := c.client(opening)
	if err == nil {
		err = c.prepareImport(opening, db, auth)
	}
	if err == nil {
		db, err = pin(opening, db)
	}
	if err != nil {
		return cause(opening, err)
	}
	if err := c.reportNotImported(file, skipUsers); err != nil {
		return err
	}
	h.End = c.endImport(revisions, retryFor)
	sum, err := transfer.ImportHistory(cmd.Context(), db.Admin(), h,
		transfer.Options{RetryFor: retryFor, OpTimeout: c.globals.timeout, Progress: writing.show})
	writing.clear()
	c.note = plural(sum.Keys, "change")
	r := summaryRecord(sum, "imported")
	if err == nil {
		r = append(r, output.Field{Name: "revision", Value: uint64(h.Newest)},
			output.Field{Name: "leases", Value: len(h.Leases)})
	}
	if printErr := c.one(r, ""); err == nil {
		err = printErr
	}
	return err
}

// checkStopped fails for the database of an etcd member that is running or has crashed. etcd acknowledges a
// write once its log has it, and keeps a spare log segment with the suffix .tmp until it stops.
func checkStopped(path string) error {
	if filepath.Base(path) != "db" {
		return nil
	}
	log, _ := os.ReadDir(filepath.Join(filepath.Dir(path), "..", "wal")) // a snapshot has no log
	if slices.ContainsFunc(log, func(f os.DirEntry) bool { return strings.HasSuffix(f.Name(), ".tmp") }) {
		return usage("%s may lack acknowledged writes, because its etcd is running or has crashed: import a file from etcdctl snapshot save, or accept that with --allow-unclean", path)
	}
	return nil
}

// emptyKeyspace ensures that an empty revisioned keyspace with the given name exists. It drops and
// recreates a keyspace left by an unfinished import, and rejects a keyspace that is in use.
func emptyKeyspace(ctx context.Context, db *client.Client, name string) error {
	a, err := db.Admin().History(ctx)
	switch {
	case err == nil && a.State.Importing:
		if err := db.Admin().DropKeyspace(ctx, name); err != nil {
			return err
		}
	case err == nil && a.Revision > 1:
		return kv.Errorf(kv.Exists, "keyspace %q is in use, at revision %d: choose another name, or drop the keyspace", name, a.Revision)
	case err == nil || kv.KindOf(err) != kv.NotFound:
		return err
	}
	err = db.Admin().CreateKeyspace(ctx, name, client.Revisioned())
	if kv.KindOf(err) == kv.Exists { // a node that serves it to etcd clients created it first
		return nil
	}
	return err
}

// reportNotImported prints how many members, alarms, and skipped users and roles the file contains.
func (c *invocation) reportNotImported(file *snapshot.File, skipUsers bool) error {
	o, err := file.Others()
	if err != nil {
		return err
	}
	if !skipUsers {
		o.Users = 0
		o.Roles = 0
	}
	var out []string
	for _, x := range []struct {
		n    int
		noun string
	}{{o.Members, "member"}, {o.Users, "user"}, {o.Roles, "role"}, {o.Alarms, "alarm"}} {
		if x.n > 0 {
			out = append(out, plural(int64(x.n), x.noun))
		}
	}
	if len(out) > 0 {
		fmt.Fprintf(c.app.err, "not imported (specific to the etcd cluster): %s\n", strings.Join(out, ", "))
	}
	return nil
}

// prepareImport creates the empty keyspace and gives it the file's users, so that no imported key
// is ever unprotected. If the file has none, the keyspace keeps the users that it had, even if it
// has to be recreated.
func (c *invocation) prepareImport(ctx context.Context, db *client.Client, auth *kv.EtcdAuth) error {
	name, done := c.globals.keyspace, "imported"
	if auth.Empty() {
		var err error
		auth, err = db.Admin().EtcdAuth(ctx, name)
		if kv.KindOf(err) == kv.NotFound { // a new keyspace can inherit the users of a dropped one
			if err := emptyKeyspace(ctx, db, name); err != nil {
				return err
			}
			auth, err = db.Admin().EtcdAuth(ctx, name)
		}
		if err != nil {
			return err
		}
		done = "kept the keyspace's"
	}
	if err := emptyKeyspace(ctx, db, name); err != nil || auth.Empty() {
		return err
	}
	if err := db.Admin().SetEtcdAuth(ctx, name, auth); err != nil {
		return fmt.Errorf("cannot import the etcd users: %w; %s", err, skipUsersAdvice)
	}
	state := "disabled"
	if auth.Enabled {
		state = "enabled on its etcd ports"
	}
	fmt.Fprintf(c.app.err, "%s %s and %s; authentication is %s\n", done, plural(int64(len(auth.Users)), "etcd user"),
		plural(int64(len(auth.Roles)), "role"), state)
	return nil
}

const skipUsersAdvice = "--skip-etcd-users imports the keys without their protection"
