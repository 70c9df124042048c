package release

import (
	"os"
	"runtime/debug"
	"strings"
	"testing"
)

func TestDescribe(t *testing.T) {
	const pseudo = "v0.0.0-20260101000000-0123456789ab"
	stamp := []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef"}, {Key: "vcs.modified", Value: "true"}}
	for _, c := range []struct {
		name, version, commit, module string
		settings                      []debug.BuildSetting
		want                          Build
	}{
		{"go build", "", "", pseudo + "+dirty", stamp, Build{Number, "0123456789abcdef", true}},
		{"go build without git", "", "", "(devel)", nil, Build{Number, "", false}},
		{"go install", "", "", pseudo, nil, Build{Number, "0123456789ab", false}},
		{"make VERSION=x", "x", "abc", pseudo, stamp, Build{"x", "abc", false}},
		{"make dist with changes", Number, "abc+changes", "(devel)", nil, Build{Number, "abc", true}},
	} {
		info := &debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.settings}
		if got := describe(c.version, c.commit, info); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestPythonPackageHasTheNumber(t *testing.T) {
	project, err := os.ReadFile("../../clients/python/pyproject.toml")
	want := `version = "` + strings.Replace(Number, "-dev", ".dev0", 1) + `"`
	if err != nil || !strings.Contains(string(project), "\n"+want+"\n") {
		t.Errorf("pyproject.toml lacks the line %s (error: %v)", want, err)
	}
}
