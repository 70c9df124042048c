package daemon

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpColumns is the width at which the descriptions of flags are wrapped.
const helpColumns = 100

// flagGroup is a section of the help.
type flagGroup struct {
	title string
	flags []string // in the order in which they are printed
}

// flagGroups assigns each flag of the commands that take settings to exactly one section.
var flagGroups = []flagGroup{
	{"General", []string{"data", "cluster-version-max", configFlag, "output", "help"}},
	{"Network", []string{"listen", "advertise", "admin-listen", "join", "cluster-id"}},
	{"Security", []string{"certs", "insecure", "http-hosts", "console-data"}},
	{
		"Replication and placement",
		[]string{
			"locality", "leaders", "prefer-leaders", "partition-size", "merge-after",
			"snapshot-bytes-per-second", "dead-after", "compare-interval", "support-duration",
		},
	},
	{"Reads and transactions", []string{"read-mode", "commit", "retention", "hold-max"}},
	{"Request processing", []string{"loops", "requests-max", "request-bytes-max", "drain-timeout"}},
	{"Memory", []string{memoryLimit, "cache-bytes", "memtable-bytes", "entry-cache-bytes", "gc-percent"}},
	{"Disk", []string{"log-segment-bytes", "log-keep-bytes", "headroom-bytes", "reserve-bytes"}},
	{
		"Logging and diagnostics",
		[]string{"log-level", "log-format", "slow-request", "audit-log", "audit-log-bytes", "audit-reads"},
	},
}

// printGroupedUsage prints the usage of a command that takes settings, with its flags grouped by
// topic.
func printGroupedUsage(c *cobra.Command) error {
	var b strings.Builder
	fmt.Fprintf(&b, "Usage:\n  %s\n\nExamples:\n%s\n", c.UseLine(), c.Example)
	for _, g := range flagGroups {
		section := pflag.NewFlagSet(g.title, pflag.ContinueOnError)
		section.SortFlags = false
		for _, name := range g.flags {
			if f := c.Flags().Lookup(name); f != nil {
				section.AddFlag(f)
			}
		}
		fmt.Fprintf(&b, "\n%s:\n%s", g.title, section.FlagUsagesWrapped(helpColumns))
	}
	_, err := fmt.Fprint(c.OutOrStderr(), b.String())
	return err
}
