package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

const userLong = `A client authenticates as a user with a certificate issued for that name (kvd cert client) or with one of the
user's tokens. A user may do only what its grants allow. The built-in user admin may do everything.

Changes take effect immediately, even on open connections. Permissions are checked only on encrypted
connections: if nodes accept unencrypted connections, any client can do everything through them.`

func newUser(c *invocation) *cobra.Command {
	cmd := &cobra.Command{
		Use: "user", Short: "Manage users and their permissions", Long: userLong,
		Args: exactly(), RunE: needSubcommand,
	}
	cmd.AddCommand(
		newUserChange(c, "add", "Add a user with no permissions", kv.UserAdd),
		newUserChange(c, "drop", "Drop a user with its grants and tokens", kv.UserDrop),
		newUserGrant(c), newUserRevoke(c), newUserToken(c), newUserLimit(c), newUserList(c))
	return cmd
}

func newUserChange(c *invocation, name, short string, action kv.UserAction) *cobra.Command {
	return &cobra.Command{
		Use:               name + " NAME",
		Short:             short,
		Args:              exactly("NAME"),
		ValidArgsFunction: firstOnly(c.completeGrant),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.changeUser(cmd, kv.UserChange{Action: action, Name: c.text(args[0])})
		},
	}
}

func newUserGrant(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:               "grant NAME (read|write KEYSPACE [PREFIX] | admin)",
		Short:             "Grant a user read or write access to a keyspace or prefix, or admin access",
		Long:              "grant adds a permission to a user. write includes read, and admin includes everything.",
		Args:              between(2, "NAME", "read|write|admin", "[KEYSPACE]", "[PREFIX]"),
		ValidArgsFunction: c.completeGrant,
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.changeGrant(cmd, kv.UserGrant, args)
		},
	}
}

func newUserRevoke(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:               "revoke NAME (read|write KEYSPACE [PREFIX] | admin | token ID | all-tokens)",
		Short:             "Revoke a user's grant or token",
		Long:              "revoke removes one grant, specified exactly as it was granted, or the token with the given ID, or all\ntokens. It prints the user's remaining grants and tokens.",
		Args:              between(2, "NAME", "read|write|admin|token|all-tokens", "[KEYSPACE|ID]", "[PREFIX]"),
		ValidArgsFunction: c.completeGrant,
		RunE: func(cmd *cobra.Command, args []string) error {
			all := len(args) == 2 && args[1] == "all-tokens"
			if args[1] != "token" && !all {
				return c.changeGrant(cmd, kv.UserRevoke, args)
			}
			id := strings.Join(c.texts(args[2:]), "")
			if !all && len(args) != 3 {
				return usage("specify one token ID from kvcli user list, or all-tokens")
			}
			return c.changeUser(cmd, kv.UserChange{
				Action: kv.UserRevokeToken, Name: c.text(args[0]), TokenID: id, AllTokens: all,
			})
		},
	}
}

var verbs = map[string]kv.Verb{"read": kv.VerbRead, "write": kv.VerbWrite, "admin": kv.VerbAdmin}

// changeGrant grants or revokes a permission. args holds NAME VERB [KEYSPACE [PREFIX]].
func (c *invocation) changeGrant(cmd *cobra.Command, action kv.UserAction, args []string) (err error) {
	change := kv.UserChange{Action: action, Name: c.text(args[0]), Verb: verbs[args[1]]}
	switch {
	case change.Verb == 0:
		return usage("unknown grant %q: use read, write or admin", args[1])
	case change.Verb == kv.VerbAdmin && len(args) > 2:
		return usage("admin applies to the whole cluster: omit the keyspace, or grant write instead")
	case change.Verb != kv.VerbAdmin && len(args) == 2:
		return usage("%s needs a KEYSPACE: kvcli keyspace list shows them", args[1])
	case len(args) > 2:
		change.Keyspace = c.text(args[2])
	}
	if len(args) > 3 {
		if change.Prefix, err = c.parseKeyInline(args[3]); err != nil {
			return err
		}
		if len(change.Prefix) == 0 { // an empty prefix probably comes from an unset shell variable
			return usage("PREFIX is empty: omit it to select the whole keyspace")
		}
	}
	return c.changeUser(cmd, change)
}

func (c *invocation) changeUser(cmd *cobra.Command, change kv.UserChange) error {
	return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
		u, behind, err := db.Admin().ChangeUser(ctx, change)
		if err != nil {
			return err
		}
		for _, n := range behind {
			c.printNotice(fmt.Sprintf("node %d has not confirmed the change: if it is running, it applies the old grants until it reconnects to the cluster", n))
		}
		if change.Action == kv.UserDrop {
			return c.one(output.Record{{Name: "name", Value: change.Name}, {Name: "dropped", Value: true}}, "name")
		}
		return c.one(userRecord(u), "name")
	})
}

// userRecord returns the output row for a user, with each grant in the syntax that revoke accepts.
func userRecord(u client.User) output.Record {
	grants := func(format func([]byte) string) []string {
		all := []string{}
		for _, g := range u.Grants {
			words := strings.TrimSpace(g.Verb.String() + " " + g.Keyspace)
			if len(g.Prefix) > 0 {
				words += " " + format(g.Prefix)
			}
			all = append(all, words)
		}
		return all
	}
	shown := strings.Join(grants(literal.FormatKey), "; ")
	return output.Record{
		{Name: "name", Value: u.Name},
		{Name: "grants", Value: output.Readable{Value: grants(literal.Format), Text: shown}},
		{Name: "tokens", Value: append([]string{}, u.TokenIDs...)},
	}
}

func newUserToken(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:               "token NAME",
		Short:             "Create a token for a user and print it once",
		Long:              "token creates and prints a secret that a program or browser can use to authenticate as the user. Older tokens\nstay valid until they are revoked. The cluster stores only a hash. With -o json, it also prints the token's ID.",
		Args:              exactly("NAME"),
		ValidArgsFunction: firstOnly(c.completeGrant),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
				name := c.text(args[0])
				token, err := db.Admin().NewToken(ctx, name)
				if err != nil {
					return err
				}
				if c.globals.format == "" { // print the bare token, for $(...) and > FILE
					_, err = fmt.Fprintln(c.app.out, token)
					return err
				}
				return c.one(output.Record{
					{Name: "name", Value: name},
					{Name: "id", Value: kv.HashToken(token).ID()},
					{Name: "token", Value: token},
				}, "token")
			})
		},
	}
}

func newUserList(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List the users with their grants and token IDs",
		Args:  exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
				all, err := db.Admin().Users(ctx)
				if err != nil {
					return err
				}
				limits, _, err := restrictionsOf(ctx, db)
				if err != nil {
					return err
				}
				l := c.list()
				for _, u := range all {
					r := userRecord(u)
					if len(limits) > 0 {
						r = append(r, limitFields(limits[u.Name])...)
					}
					if err := l.Row(r); err != nil {
						return err
					}
				}
				return c.listed(l)
			})
		},
	}
}

// completeGrant completes the arguments NAME, VERB and KEYSPACE.
func (c *invocation) completeGrant(
	cmd *cobra.Command, args []string, partial string,
) ([]string, cobra.ShellCompDirective) {
	other := func(word string) bool { return !strings.HasPrefix(word, partial) }
	switch len(args) {
	case 0:
		return c.completeFrom(cmd, func(ctx context.Context, db *client.Client) (names []string) {
			all, _ := db.Admin().Users(ctx) // offer nothing on error
			for _, u := range all {
				names = append(names, u.Name)
			}
			return slices.DeleteFunc(names, other)
		})
	case 1:
		return slices.DeleteFunc(slices.Sorted(maps.Keys(verbs)), other), cobra.ShellCompDirectiveNoFileComp
	case 2:
		return c.completeKeyspace(cmd, args, partial)
	}
	return nil, cobra.ShellCompDirectiveNoFileComp
}
