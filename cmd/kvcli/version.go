package main

import (
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/cmd/kvcli/output"
)

// version is set by the linker in release builds (-X main.version=...). If it is empty, the module
// version is used.
var version string

// commit is set by builds that omit Go's VCS stamp. It holds the commit hash, followed by
// "+changes" if the tree was modified.
var commit string

func newVersion(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of kvcli",
		Args:  exactly(),
		RunE:  func(*cobra.Command, []string) error { return c.one(versionRecord(), "version") },
	}
}

// programVersion returns the version set by the linker, or else the module version, which go
// install records and go build may not.
func programVersion(linked string, info *debug.BuildInfo) string {
	const none = "devel"
	switch {
	case linked != "" && linked != none:
		return linked
	case info == nil || info.Main.Version == "" || info.Main.Version == "(devel)":
		return none
	}
	return info.Main.Version
}

func versionRecord() output.Record {
	hash, modified := strings.CutSuffix(commit, "+changes")
	info, ok := debug.ReadBuildInfo()
	if ok {
		for _, s := range info.Settings {
			switch s.Key {
			case "vcs.revision":
				hash = s.Value
			case "vcs.modified":
				modified = s.Value == "true"
			}
		}
	}
	return output.Record{
		{Name: "version", Value: programVersion(version, info)},
		{Name: "commit", Value: hash},
		{Name: "modified", Value: modified},
		{Name: "go", Value: runtime.Version()},
		{Name: "platform", Value: runtime.GOOS + "/" + runtime.GOARCH},
	}
}
