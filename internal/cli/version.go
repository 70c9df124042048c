package cli

import (
	"runtime"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/release"
)

func newVersion(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of kvcli",
		Args:  exactly(),
		RunE:  func(*cobra.Command, []string) error { return c.one(versionRecord(), "version") },
	}
}

func versionRecord() output.Record {
	b := release.Current()
	return output.Record{
		{Name: "version", Value: b.Version},
		{Name: "commit", Value: b.Commit},
		{Name: "modified", Value: b.Modified},
		{Name: "go", Value: runtime.Version()},
		{Name: "platform", Value: runtime.GOOS + "/" + runtime.GOARCH},
	}
}
