package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// This file finds command lines that probably do not say what was meant, usually because a shell
// variable was unset. Scripts may rely on the harmless ones, so those get only a warning.

// warnf prints a warning to standard error.
func warnf(c *invocation, format string, args ...any) {
	c.printNotice("warning: " + fmt.Sprintf(format, args...))
}

// doubtf reports a doubtful argument: as a warning, or with --strict-args as the returned error.
func doubtf(c *invocation, format string, args ...any) error {
	if c.globals.strictArgs {
		return usage(format+" (refused because of --strict-args)", args...)
	}
	warnf(c, format, args...)
	return nil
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
	return slices.ContainsFunc(strings.Split(list, ", "), func(name string) bool { return name == parent || name == l.path() })
}

// has reports whether this line turns a flag on or gives it a value.
func (l commandLine) has(name string) bool {
	f := l.cmd.Flags().Lookup(name)
	return f != nil && f.Changed && f.Value.String() != "false" && f.Value.String() != ""
}

// check runs before the command has any effect.
func (l commandLine) check() error {
	err := l.checkDestination()
	l.cmd.Flags().Visit(func(f *pflag.Flag) {
		if err == nil {
			err = l.checkFlag(f)
		}
	})
	switch c := l.c; {
	case err != nil:
		return err
	case c.app.session != nil && l.is(outsideOfTransactions):
		return doubtf(c, "%s is not part of the open transaction (%s), and rollback does not undo it", l.path(), c.app.session.Name())
	case c.globals.namesKeyspace() && !l.has("keyspace") && l.is("backup, restore") && len(l.args) == 1:
		return doubtf(c, "%s covers all keyspaces, unless its own line has --keyspace", l.path())
	}
	return nil
}

// outsideOfTransactions lists the commands that take effect at once, even after begin.
const outsideOfTransactions = "watch, lock, elect, join, lease grant, lease revoke, keyspace create, keyspace set, keyspace drop, keyspace force-drop, " +
	"keyspace dismiss-writes, user add, user drop, user grant, user revoke, user token, split, move-leader, move-replica, drain, decommission"

func (l commandLine) checkFlag(f *pflag.Flag) error {
	for _, x := range ineffective {
		if slices.Contains(strings.Fields(x.flags), f.Name) && l.is(x.commands) && (x.when == nil || x.when(l)) {
			return doubtf(l.c, "--%s has no effect %s", f.Name, x.why)
		}
	}
	values := flagValues(l.cmd, l.c.words)[f.Name]
	for _, v := range values {
		if err := l.checkPathFlag(f, v); err != nil {
			return err
		}
		if err := l.checkValue(f.Name, v); err != nil {
			return err
		}
	}
	// A later global flag is the usual way to override a flag of an alias or a wrapper script.
	_, list := f.Value.(pflag.SliceValue)
	if !list && len(slices.Compact(values)) > 1 && l.cmd.Root().PersistentFlags().Lookup(f.Name) == nil {
		return doubtf(l.c, "--%s is given more than once: only the last value is used", f.Name)
	}
	return nil
}

func (l commandLine) checkValue(name, value string) error {
	other, dashes := strings.CutPrefix(value, "--")
	other, _, _ = strings.Cut(other, "=")
	if dashes && l.cmd.Flags().Lookup(other) != nil && !slices.Contains(l.c.words, "--"+name+"="+value) {
		const text = "--%s takes the flag --%s as its value: give it a value, or write --%[1]s=VALUE if that is meant"
		if l.is("del, import, restore") { // the lost flag may be --dry-run, --verify or --check
			return usage(text, name, other)
		}
		return doubtf(l.c, text, name, other)
	}
	switch {
	case l.c.text(value) != "", slices.Contains(strings.Fields(handleEmpty), name):
		return nil
	case l.is("del") && len(l.args) == 0 && name == "keyspace":
		return usage("--keyspace is empty, so the keys of the default keyspace would be deleted: name the keyspace, or omit the flag")
	case l.is("undo") && name == "keyspace":
		return usage("--keyspace is empty, so the default keyspace would be reverted: name the keyspace, or omit the flag")
	case l.is("del") && name == "prefix":
		return usage("--prefix is empty, so it would not limit the deletion: omit it, or pass --all to delete every key")
	case l.is("backup, restore") && slices.Contains(backupNeedsValue, name):
		return nil
	case name == "keyspace" && value != "": // empty quotes, which name no keyspace
		return nil
	case name == "from" && l.is("del, scan, count, export"):
		return doubtf(l.c, "--from is empty, so the range has no lower bound")
	}
	return doubtf(l.c, "--%s is empty, which is the same as omitting it", name)
}

// handleEmpty lists the flags for which an empty value has a meaning, or an error of its own.
const handleEmpty = "expect-value expect-version after delimiter certs user target to out lease scheme retention quota auto-compact encrypt-to identity"

// flagValues returns every value that words give to each flag, because pflag keeps only the last.
func flagValues(cmd *cobra.Command, words []string) map[string][]string {
	values := map[string][]string{}
	for i := 0; i < len(words) && words[i] != "--"; i++ {
		name, value, joined := strings.Cut(words[i], "=")
		if !joined && takesValue(cmd, name) && i+1 < len(words) {
			i++
			value, joined = words[i], true
		}
		if name, long := strings.CutPrefix(name, "--"); long && joined {
			values[name] = append(values[name], value)
		}
	}
	return values
}
