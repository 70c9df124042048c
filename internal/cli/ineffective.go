package cli

import (
	"slices"
	"strings"

	"github.com/kvd-db/kvd/internal/cli/output"
)

// ineffective lists the flags that commands accept but cannot use.
var ineffective = []struct {
	commands string                 // separated by commas
	flags    string                 // separated by spaces
	when     func(commandLine) bool // nil means always
	why      string
}{
	{"lease, lock, holders, elect, join, members", "keyspace", nil, "here: all keyspaces share the same leases, locks and groups"},
	{"keyspace, user, status, nodes, end-hold, move-leader, move-replica, drain, decommission, operators, events, outcome, version, bench compare", "keyspace", nil, "on this command"},
	{"begin", "keyspace", nil, "on the following commands: select their keyspace with use"},
	{"begin", "literal notation", nil, "on the following commands"},
	{"commit, rollback, retry", "keyspace target certs user token token-file etcd-root-password-file", nil, "on a transaction that is already open"},
	{"use, exit", "keyspace target certs user token token-file etcd-root-password-file timeout output literal notation verbose", nil, "on the following commands"},
	{
		"", "keep-going",
		func(l commandLine) bool { return l.c.app.inTTY },
		"at the prompt, which always continues",
	},
	{"get, scan, count", "peek", func(l commandLine) bool { return l.c.app.session == nil }, "outside a transaction"},
	{"get", "output", with("out"), "with --out, which writes only the value"},
	{"watch, lock", "output", runsProgram, "when a program is run"},
	{"watch", "batch", func(l commandLine) bool { return !runsProgram(l) }, "without a program to run"},
	{"lock", "kill-after", func(l commandLine) bool { return !runsProgram(l) }, "without a program to run"},
	{"elect", "ttl", func(l commandLine) bool { return len(l.args) == 1 }, "without VALUE: this only shows the leader"},
	{"decommission", "yes", without("lost"), "without --lost"},
	{"export", "max-stale", nil, "on an export, which reads the newest state: use --stale-by for an older one"},
	{"export", "output", exportsOtherFormat, "here: export writes JSON lines, or CSV with --csv"},
	{"import", "dialect key-field value-field", with("etcd-snapshot"), "with --etcd-snapshot"},
	{"import, verify", "retry-for", retriesForNoTime, "unless it is positive: the default is used"},
	{"backup", "at since keyspace without-expiry follow keep encrypt-to sole-writer accept-loss", func(l commandLine) bool { return len(l.args) == 2 }, "on backup list, keygen and forget"},
	{
		"backup", "workers retry-for s3-endpoint s3-addressing output",
		func(l commandLine) bool { return len(l.args) == 2 && l.args[0] == "keygen" }, "on backup keygen",
	},
	{"backup", "s3-endpoint", usesNoBucket, "without an s3:// location: the local directory is used"},
	{
		"restore", "as prefix replace revisions revive-users users-only accept-loss", with("check"),
		"with --check, which restores nothing",
	},
	{"restore", "revisions", with("prefix"), "with --prefix"},
	{"restore", "revisions", with("users-only"), "with --users-only"},
	{
		"bench run", "poisson",
		func(l commandLine) bool { return !l.has("rate") && !l.has("workload-file") },
		"without --rate",
	},
	{"bench run, bench sweep", "warmup", with("no-warmup"), "with --no-warmup"},
	{"bench", "output", func(l commandLine) bool {
		return !slices.Contains([]output.Format{output.Table, output.JSON, output.JSONLines}, l.c.format)
	}, "here: a benchmark prints text, json or jsonl"},
}

func with(flag string) func(commandLine) bool {
	return func(l commandLine) bool { return l.has(flag) }
}

func without(flag string) func(commandLine) bool {
	return func(l commandLine) bool { return !l.has(flag) }
}

func runsProgram(l commandLine) bool {
	return len(l.args) > 1 || l.is("watch") && l.cmd.ArgsLenAtDash() >= 0
}

func exportsOtherFormat(l commandLine) bool {
	switch {
	case l.has("to-dir"):
		return false
	case l.c.format == output.Sheet:
		return l.has("jsonl")
	}
	return l.has("csv") || l.c.format != output.JSONLines
}

func retriesForNoTime(l commandLine) bool {
	d, _ := l.cmd.Flags().GetDuration("retry-for")
	return d <= 0
}

func usesNoBucket(l commandLine) bool {
	return !slices.ContainsFunc(l.c.words, func(w string) bool { return strings.Contains(w, "s3://") })
}
