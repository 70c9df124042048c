package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/units"
	"github.com/kvd-db/kvd/kv"
)

const limitLong = `Each node enforces the limits separately. A request over a limit waits for up to half a second, and is refused if
that is not enough. Leases and locks can always be renewed and released. Open connections are not closed.
A limit that is not given stays as it is, and none removes one.`

func newUserLimit(c *invocation) *cobra.Command {
	cmd := newLimit(c, func(change *kv.RestrictionChange) *string { return &change.User })
	cmd.Short = "Limit a user's requests, bytes and connections"
	cmd.ValidArgsFunction = firstOnly(c.completeGrant)
	return cmd
}

func newKeyspaceLimit(c *invocation) *cobra.Command {
	cmd := newLimit(c, func(change *kv.RestrictionChange) *string { return &change.Keyspace })
	cmd.Short = "Limit the requests, bytes and connections of a keyspace's etcd clients"
	cmd.ValidArgsFunction = firstOnly(c.completeKeyspace)
	return cmd
}

// newLimit returns a command whose argument goes into the field that name selects.
func newLimit(c *invocation, name func(*kv.RestrictionChange) *string) *cobra.Command {
	cmd := &cobra.Command{Use: "limit NAME [--requests N] [--bytes BYTES] [--connections N]", Long: limitLong, Args: exactly("NAME")}
	var change kv.RestrictionChange
	number := func(db string) (int64, error) { return strconv.ParseInt(db, 10, 64) }
	f := cmd.Flags()
	f.Var(limitFlag{&change.Requests, number}, "requests", "`N` requests per second on each node, or none")
	f.Var(limitFlag{&change.Bytes, units.ParseBytes}, "bytes", "`BYTES` of keys and values read and written per second on each node, such as 10MiB, or none")
	f.Var(limitFlag{&change.Connections, number}, "connections", "`N` connections to each node, or none; a Go client opens up to four")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if change == (kv.RestrictionChange{}) {
			return usage("specify a limit to change: --requests N, --bytes BYTES or --connections N")
		}
		*name(&change) = c.text(args[0])
		return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
			r, err := c.restrict(ctx, db, change)
			if kv.KindOf(err) == kv.NotFound && namesOtherClient(change.User) {
				return kv.Errorf(kv.NotFound, "%q is not one of the cluster's users, so it has no limits of its own: "+
					"limit all etcd clients of a keyspace with kvcli keyspace limit, or give the client a user and TLS", change.User)
			}
			if err != nil {
				return err
			}
			return c.one(append(output.Record{{Name: "name", Value: *name(&change)}}, limitFields(r)...), "name")
		})
	}
	return cmd
}

// namesOtherClient reports whether kvcli clients would list an etcd user or an address under a name. Adding
// a user with that name would not limit the client.
func namesOtherClient(name string) bool {
	return strings.HasPrefix(name, "etcd:") || net.ParseIP(name) != nil
}

// limitFlag sets a field of a kv.RestrictionChange. It rejects 0, which could be meant to allow nothing.
type limitFlag struct {
	field **int64
	parse func(string) (int64, error)
}

func (limitFlag) String() string { return "" }
func (limitFlag) Type() string   { return "string" }

func (f limitFlag) Set(s string) error {
	n, err := f.parse(s)
	switch {
	case s == noQuota:
		n = 0
	case err != nil || n <= 0:
		return errors.New("must be a positive amount, or " + noQuota)
	}
	*f.field = &n
	return nil
}

func (c *invocation) restrict(
	ctx context.Context, db *client.Client, change kv.RestrictionChange,
) (kv.Restriction, error) {
	r, behind, err := db.Admin().Restrict(ctx, change)
	if change.Protected == nil { // the core enforces that itself
		for _, n := range behind {
			c.printNotice(fmt.Sprintf("node %d has not confirmed the change: if it is running, it applies the old limits until it reconnects to the cluster", n))
		}
	}
	return r, err
}

// limitFields returns fields that are empty where there is no limit.
func limitFields(r kv.Restriction) output.Record {
	fields := output.Record{{Name: "requests_limit"}, {Name: "bytes_limit"}, {Name: "connections_limit"}}
	if r.Requests != 0 {
		fields[0].Value = r.Requests
	}
	if r.Bytes != 0 {
		fields[1].Value = output.Size(r.Bytes)
	}
	if r.Connections != 0 {
		fields[2].Value = r.Connections
	}
	return fields
}

// restrictionsOf returns the restrictions of users and of keyspaces. Both are empty if the user is not an
// admin.
func restrictionsOf(
	ctx context.Context, db *client.Client,
) (users map[string]kv.Restriction, keyspaces map[kv.KeyspaceID]kv.Restriction, _ error) {
	all, err := db.Admin().Restrictions(ctx)
	if kv.KindOf(err) == kv.Denied {
		return nil, nil, nil
	}
	users, keyspaces = map[string]kv.Restriction{}, map[kv.KeyspaceID]kv.Restriction{}
	for _, r := range all {
		if r.User != "" {
			users[r.User] = r
		} else {
			keyspaces[r.Keyspace] = r
		}
	}
	return users, keyspaces, err
}
