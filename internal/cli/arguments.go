package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// This file refuses command lines that probably do not say what was meant, usually because a shell
// variable was unset.

// warnf prints a warning to standard error.
func warnf(c *invocation, format string, args ...any) {
	c.printNotice("warning: " + fmt.Sprintf(format, args...))
}

// commandLine is a parsed command.
type commandLine struct {
	c    *invocation
	cmd  *cobra.Command
	args []string
}

// path returns the command's name below the root, such as "keyspace drop".
func (l commandLine) path() string {
	_, path, _ := strings.Cut(l.cmd.CommandPath(), " ")
	return path
}

// is reports whether the command or its parent is in a comma-separated list.
func (l commandLine) is(list string) bool {
	parent, _, _ := strings.Cut(l.path(), " ")
	return slices.ContainsFunc(strings.Split(list, ", "), func(name string) bool {
		return name == parent || name == l.path()
	})
}

// has reports whether this line turns a flag on or gives it a value.
func (l commandLine) has(name string) bool {
	f := l.cmd.Flags().Lookup(name)
	return f != nil && f.Changed && f.Value.String() != "false" && f.Value.String() != ""
}

// check runs before the command has any effect.
func (l commandLine) check() error {
	if l.c.completing {
		return nil
	}
	err := cmp.Or(l.checkVariables(), l.checkEmptyArguments(), l.checkDestination())
	l.cmd.Flags().Visit(func(f *pflag.Flag) {
		if err == nil {
			err = l.checkFlag(f)
		}
	})
	switch c := l.c; {
	case err != nil:
		return err
	case c.app.session != nil && l.is(outsideOfTransactions):
		return outsideTransaction(c, l.path())
	case c.globals.namesKeyspace() && !l.has("keyspace") && l.is("backup, restore") && len(l.args) == 1:
		return usage("%s covers all keyspaces, but one is selected: pass --keyspace to this command, or select none in the target and the session", l.path())
	}
	return l.checkOutputs()
}

// outsideOfTransactions lists the commands that would take effect at once, so that a rollback could
// not undo them.
const outsideOfTransactions = "watch, lock, elect, join, lease grant, lease revoke, keyspace create, keyspace set, keyspace drop, keyspace force-drop, " +
	"keyspace limit, keyspace dismiss-writes, user add, user drop, user grant, user revoke, user token, user limit, split, merge, " +
	"move-leader, move-replica, drain, decommission, end-hold"

func (l commandLine) checkFlag(f *pflag.Flag) error {
	values := flagValues(l.cmd, l.c.words)[f.Name]
	for _, v := range values {
		if err := cmp.Or(l.checkEmptyFlag(f.Name, v), l.checkLostValue(f.Name, v), l.checkPathFlag(f, v)); err != nil {
			return err
		}
	}
	for _, x := range ineffective {
		if slices.Contains(strings.Fields(x.flags), f.Name) && l.is(x.commands) && (x.when == nil || x.when(l)) {
			return usage("--%s has no effect %s", f.Name, x.why)
		}
	}
	// A later global flag is the usual way to override a flag of an alias or a wrapper script.
	_, list := f.Value.(pflag.SliceValue)
	if !list && len(slices.Compact(values)) > 1 && l.cmd.Root().PersistentFlags().Lookup(f.Name) == nil {
		return usage("--%s is given more than once, but takes only one value", f.Name)
	}
	return nil
}

// checkLostValue refuses a flag that has taken the next flag as its value.
func (l commandLine) checkLostValue(name, value string) error {
	other, _, _ := strings.Cut(value, "=")
	if flagOf(l.cmd, other) == nil || slices.Contains(l.c.words, "--"+name+"="+value) {
		return nil
	}
	return usage("--%s takes the flag %s as its value: give it a value, or write --%[1]s=VALUE if that is meant", name, other)
}

// flagValues returns every value that words give to each flag, because pflag keeps only the last.
func flagValues(cmd *cobra.Command, words []string) map[string][]string {
	values := map[string][]string{}
	for i := 0; i < len(words) && words[i] != "--"; i++ {
		name, value, joined := strings.Cut(words[i], "=")
		if !joined && takesValue(cmd, name) && i+1 < len(words) {
			i++
			value, joined = words[i], true
		}
		if f := flagOf(cmd, name); f != nil && joined {
			values[f.Name] = append(values[f.Name], value)
		}
	}
	return values
}
