package main

import (
	"runtime"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/cmd/kvcli/output"
	"github.com/kvd-db/kvd/internal/release"
)

// The linker may set these, as in -ldflags "-X main.version=1.2.3". They override the release number
// and the commit that Go has recorded.
var version, commit string

func newVersion(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of kvcli",
		Args:  exactly(),
		RunE:  func(*cobra.Command, []string) error { return c.one(versionRecord(), "version") },
	}
}

func versionRecord() output.Record {
	b := release.Current(version, commit)
	return output.Record{
		{Name: "version", Value: b.Version},
		{Name: "commit", Value: b.Commit},
		{Name: "modified", Value: b.Modified},
		{Name: "go", Value: runtime.Version()},
		{Name: "platform", Value: runtime.GOOS + "/" + runtime.GOARCH},
	}
}
