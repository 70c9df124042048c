package arch

import (
	"os"
	"regexp"
	"testing"
)

// The go line binds the programs that import kvd, and the toolchain line binds only kvd's own builds.
func TestOnlyTheToolchainNamesAPatchRelease(t *testing.T) {
	text, err := os.ReadFile("../../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{`go 1\.\d+\.0`, `toolchain go1\.\d+\.[1-9]\d*`} {
		if !regexp.MustCompile("(?m)^" + line + "$").Match(text) {
			t.Errorf("go.mod has no line that matches %s", line)
		}
	}
}
