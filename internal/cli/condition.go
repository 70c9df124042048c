package cli

import (
	"context"
	"math"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/opentx"
	"github.com/kvd-db/kvd/kv"
)

// conditionFlags names the flags that each state a whole condition. The two bounds state one together.
var conditionFlags = []string{"expect-absent", "expect-exists", "expect-value", "expect-version"}

func addConditionFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.Bool("expect-absent", false, "write only if the key does not exist")
	f.Bool("expect-exists", false, "write only if the key exists")
	f.String("expect-value", "", "write only if the key currently has this value")
	f.String("expect-version", "", "write only if the key currently has this version")
}

func addBoundFlags(cmd *cobra.Command) {
	cmd.Flags().String("if-at-least", "", "`N` write only if the key holds at least this much before; exit code 4 if not")
	cmd.Flags().String("if-at-most", "", "`N` write only if the key holds at most this much before; exit code 4 if not")
}

// condition returns the condition that a command's flags state, which may be none.
func (c *invocation) condition(cmd *cobra.Command) (kv.Expect, error) {
	f := cmd.Flags()
	given := slices.DeleteFunc(slices.Clone(conditionFlags), func(name string) bool { return !f.Changed(name) })
	bounded := f.Changed("if-at-least") || f.Changed("if-at-most")
	switch {
	case len(given) > 1 || len(given) > 0 && bounded:
		return kv.Expect{}, usage("%s takes exactly one condition: state the others with require, in a transaction", cmd.Name())
	case bounded:
		return c.bounds(f)
	case len(given) == 0:
		return kv.Expect{}, nil
	}
	switch name, text := given[0], f.Lookup(given[0]).Value.String(); {
	case name == "expect-value":
		b, err := c.parseValue(text)
		return kv.Expect{Kind: kv.ExpectValue, Value: b}, err
	case name == "expect-version":
		t, err := parseVersion(c.text(text))
		if _, why := parseTimestamp(c.text(text)); err == nil && why != nil {
			err = usage("%s", kv.AsError(why).Message)
		}
		return kv.Expect{Kind: kv.ExpectVersion, Version: t}, err
	case text == "false":
		return kv.Expect{}, usage("--%s=false states no expectation: use another of the --expect flags", name)
	case name == "expect-exists":
		return kv.Expect{Kind: kv.ExpectPresent}, nil
	}
	return kv.Expect{Kind: kv.ExpectAbsent}, nil
}

// requiredCondition is like condition, but refuses a command without one.
func (c *invocation) requiredCondition(cmd *cobra.Command) (kv.Expect, error) {
	want, err := c.condition(cmd)
	if err == nil && want.Kind == kv.ExpectNothing {
		err = usage("%s takes exactly one condition, such as --expect-absent, --expect-exists, --expect-value or --expect-version", cmd.Name())
	}
	return want, err
}

func (c *invocation) bounds(f *pflag.FlagSet) (_ kv.Expect, err error) {
	limits := [2]int64{math.MinInt64, math.MaxInt64}
	for i, name := range []string{"if-at-least", "if-at-most"} {
		if bound := f.Lookup(name); bound.Changed {
			// An integer flag would read 010 as 8.
			if limits[i], err = strconv.ParseInt(c.text(bound.Value.String()), 10, 64); err != nil {
				return kv.Expect{}, usage("--%s %q: must be an integer between -2^63 and 2^63-1", name, bound.Value)
			}
		}
	}
	if limits[0] > limits[1] {
		return kv.Expect{}, usage("--if-at-least must not exceed --if-at-most")
	}
	return kv.Expect{Kind: kv.ExpectBetween, Min: limits[0], Max: limits[1]}, nil
}

func newRequire(c *invocation) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "require KEY CONDITION",
		Short: "Let the open transaction commit only if a key meets a condition",
		Long: `require guards the open transaction with a key that it need not write. It reads nothing. If the condition
does not hold at the commit, commit writes nothing and fails with exit code 4. The condition refers to the
key before the transaction, so require must precede the transaction's writes of that key.`,
		Args:              exactly("KEY"),
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			want, err := c.requiredCondition(cmd)
			if err != nil {
				return err
			}
			words, err := c.parse(args[0])
			if err != nil {
				return err
			}
			if c.app.session == nil {
				return usage("require needs a transaction: use begin to open one")
			}
			return c.withData(cmd, func(context.Context, opentx.Data) error {
				done, err := c.app.session.In(c.globals.keyspace).Require(words[0], want)
				if err != nil {
					return err
				}
				return c.written(words[0], done)
			})
		},
	}
	addConditionFlags(cmd)
	addBoundFlags(cmd)
	return cmd
}

// delIf deletes one key if it meets a condition. In a transaction, the commit evaluates that.
func (c *invocation) delIf(cmd *cobra.Command, args []string, want kv.Expect) error {
	if len(args) != 1 || cmd.Flags().Changed("dry-run") {
		return usage("a condition applies to the deletion of exactly one key, without --dry-run")
	}
	keys, err := c.parse(args...)
	if err != nil {
		return err
	}
	if s := c.app.session; s != nil {
		return c.withData(cmd, func(ctx context.Context, d opentx.Data) error {
			if _, err := s.In(c.globals.keyspace).Require(keys[0], want); err != nil {
				return err
			}
			return c.delNamed(ctx, d, keys)
		})
	}
	return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
		done, err := db.Delete(ctx, keys[0], client.If(opentx.Condition(want)))
		if err != nil {
			return withKey(keys[0], err)
		}
		return printDeleted(ctx, c, keys, done, nil)
	})
}
