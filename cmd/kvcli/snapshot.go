package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/cmd/kvcli/backup"
	"github.com/kvd-db/kvd/cmd/kvcli/output"
	"github.com/kvd-db/kvd/cmd/kvcli/store"
	"github.com/kvd-db/kvd/cmd/kvcli/transfer"
	"github.com/kvd-db/kvd/etcdfile"
	"github.com/kvd-db/kvd/kv"
)

// importSnapshot creates a revisioned keyspace from an etcd snapshot file. It reads the file twice,
// so that unsupported content is found before anything is written.
func (c *invocation) importSnapshot(cmd *cobra.Command, path string, revisions backup.Revisions, retryFor time.Duration) (err error) {
	for _, other := range append([]string{"from-dir", "jsonl", "json", "csv", "encoding", "prefix", "workers", "verify", "strict"}, csvFlags...) {
		if cmd.Flags().Changed(other) {
			return usage("--etcd-snapshot and --%s are mutually exclusive", other)
		}
	}
	if c.globals.keyspace == "" {
		return usage("specify the keyspace to create with --keyspace NAME; by default, --etcd-listen serves the keyspace \"etcd\"")
	}
	file, err := etcdfile.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	reading, writing := c.progressMeter("read"), c.progressMeter("imported")
	h, err := transfer.ReadHistory(cmd.Context(), file, transfer.Options{Progress: reading.show})
	reading.clear()
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	opening, cancel := c.within(cmd.Context())
	defer cancel()
	s, err := c.store(opening)
	if err == nil {
		err = emptyKeyspace(opening, s, c.globals.keyspace)
	}
	if err != nil {
		return cause(opening, err)
	}
	if err := c.reportNotImported(file); err != nil {
		return err
	}
	h.End = c.endImport(revisions, retryFor)
	sum, err := transfer.ImportHistory(cmd.Context(), s, h, transfer.Options{RetryFor: retryFor, OpTimeout: c.globals.timeout, Progress: writing.show})
	writing.clear()
	c.note = plural(sum.Keys, "change")
	r := summaryRecord(sum, "imported")
	if err == nil {
		r = append(r, output.Field{Name: "revision", Value: uint64(h.Newest)}, output.Field{Name: "leases", Value: len(h.Leases)})
	}
	if printErr := c.one(r, ""); err == nil {
		err = printErr
	}
	return err
}

// emptyKeyspace ensures that an empty revisioned keyspace with the given name exists. It drops and
// recreates a keyspace left by an unfinished import, and rejects a keyspace that is in use.
func emptyKeyspace(ctx context.Context, s store.Store, name string) error {
	a, err := s.History(ctx)
	switch {
	case err == nil && a.State.Importing:
		if err := s.DropKeyspace(ctx, name); err != nil {
			return err
		}
	case err == nil && a.Revision > 1:
		return kv.Errorf(kv.Exists, "keyspace %q is in use, at revision %d: choose another name, or drop the keyspace", name, a.Revision)
	case err == nil || kv.KindOf(err) != kv.NotFound:
		return err
	}
	err = s.CreateKeyspace(ctx, kv.CreateKeyspace{Name: name, Scheme: kv.SchemeRevisioned, Partitions: 1})
	if kv.KindOf(err) == kv.Exists { // a node that serves it to etcd clients created it first
		return nil
	}
	return err
}

// reportNotImported prints how many members, users, roles and alarms the file contains. Only keys
// and leases are imported.
func (c *invocation) reportNotImported(file *etcdfile.File) error {
	o, err := file.Others()
	if err != nil {
		return err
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
