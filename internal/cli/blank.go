package cli

import (
	"slices"
	"strings"

	"github.com/kvd-db/kvd/internal/literal"
)

// An empty flag, argument or variable usually comes from an unset shell variable, and treating it as
// absent would drop a condition, a bound or a protection. All are therefore refused, except those
// that this file lists.

// emptyFlags lists the flags for which the empty string is an ordinary value.
var emptyFlags = []struct{ commands, flags string }{
	{"scan, count, du, export", "from to"},     // the range is open at that end
	{"list", "after delimiter"},                // the first page; no grouping
	{"cas, del, add, require", "expect-value"}, // a key can hold the empty value
}

// emptyArguments maps commands to the position of the argument that may be empty.
var emptyArguments = map[string]int{
	"scan": 0, "count": 0, "du": 0, "list": 0, "export": 0, "watch": 0, "locks": 0, // the prefix of all keys
	"put": 1, "cas": 1, "append": 1, "elect": 1, "join": 2, // a value
	"undo": 0, // it tells an unset variable from the quotes that select all keys
}

// variables lists the environment variables that must not be empty, and the commands that read
// them. Without a list of commands, a variable applies to all that can connect to a cluster.
var variables = []struct{ name, commands string }{
	{name: "KVD_TARGET"},
	{name: "KVD_CLUSTER_ID"},
	{name: "KVD_CERTS"},
	{name: "KVD_USER"},
	{name: "KVD_TOKEN"},
	{name: "KVD_TOKEN_FILE"},
	{name: "KVD_ETCD_ROOT_PASSWORD_FILE"},
	{name: "KVD_BACKUP_ENCRYPT_TO", commands: "backup"},
}

func (l commandLine) checkVariables() error {
	if l.is("help, version, completion") || l.has("version") {
		return nil
	}
	for _, v := range variables {
		if value, set := l.c.app.lookupEnv(v.name); set && strings.TrimSpace(value) == "" &&
			(v.commands == "" || l.is(v.commands)) {
			return usage("%s is set but empty: give it a value, or unset it", v.name)
		}
	}
	return nil
}

func (l commandLine) checkEmptyFlag(name, value string) error {
	if l.c.text(value) != "" && !l.isEmptyPrefix(name, value) {
		return nil
	}
	for _, x := range emptyFlags {
		if l.is(x.commands) && slices.Contains(strings.Fields(x.flags), name) {
			return nil
		}
	}
	if l.is("del") && slices.Contains([]string{"prefix", "from", "to"}, name) {
		return emptyDeletionBound(name)
	}
	return usage("--%s is empty: give it a value, or omit the flag", name)
}

// isEmptyPrefix reports whether a prefix is a notation without bytes, such as 0x.
func (l commandLine) isEmptyPrefix(name, value string) bool {
	b, err := literal.Parse(value)
	return name == "prefix" && !l.c.globals.literal && err == nil && len(b) == 0
}

func emptyDeletionBound(flag string) error {
	return usage("--%s is empty, so it would not limit the deletion: omit it, or pass --all to delete every key", flag)
}

func (l commandLine) checkEmptyArguments() error {
	args := l.args
	switch dash := l.cmd.ArgsLenAtDash(); {
	case l.is("explain, help"): // the inner command checks its own
		return nil
	case l.is("lock, watch") && dash >= 0: // a program's arguments are its own business
		args = args[:min(dash+1, len(args))]
	}
	allowed, some := emptyArguments[l.path()]
	for i, arg := range args {
		if l.c.text(arg) == "" && (!some || i != allowed || l.is("watch") && l.cmd.ArgsLenAtDash() == 0) {
			return usage("argument %d is empty; usage: %s", i+1, l.cmd.UseLine())
		}
	}
	return nil
}
