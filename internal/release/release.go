// Package release holds the release number, and identifies the running build.
package release

import (
	"cmp"
	"regexp"
	"runtime/debug"
	"strings"
)

// Number is the release that this source tree builds. The Makefile reads it from this line, and
// tests compare it with docs/operate/upgrading.md and the Python package.
const Number = "0.7.0"

// ModifiedSuffix follows a commit hash if the working tree differed from that commit.
const ModifiedSuffix = "+changes"

// Build identifies a binary.
type Build struct {
	Version  string
	Commit   string // empty if the build recorded none
	Modified bool
}

// The Makefile sets these with the linker's flag -X. They override Number and the commit that Go has
// recorded.
var version, commit string

// Current describes the running binary.
func Current() Build {
	info, _ := debug.ReadBuildInfo()
	return describe(version, commit, cmp.Or(info, &debug.BuildInfo{}))
}

// pseudoVersion matches the module version of an untagged commit. It is the only record of the
// commit after go install MODULE@VERSION.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`)

func describe(version, commit string, info *debug.BuildInfo) Build {
	b := Build{Version: cmp.Or(version, Number)}
	b.Commit, b.Modified = strings.CutSuffix(commit, ModifiedSuffix)
	if b.Commit != "" {
		return b
	}
	if m := pseudoVersion.FindStringSubmatch(info.Main.Version); m != nil {
		b.Commit = m[1]
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Commit = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	return b
}
