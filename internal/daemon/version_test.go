package daemon

import (
	"fmt"
	"os"
	"regexp"
	"testing"
)

// TestReleaseTable compares the last row of the table of releases with this build. Package backup
// checks the row's backup format.
func TestReleaseTable(t *testing.T) {
	page, err := os.ReadFile("../../docs/operate/upgrading.md")
	v := currentVersion()
	lastRow := fmt.Sprintf(`\n\| %s \|[^|]*\| %d \| %d \| \d+ \|\n\n`, regexp.QuoteMeta(v.Version), v.StorageFormat, v.Protocol)
	if err != nil || !regexp.MustCompile(lastRow).Match(page) {
		t.Errorf("the last release in docs/operate/upgrading.md must be %s, with data format %d and protocol %d (error: %v)", v.Version, v.StorageFormat, v.Protocol, err)
	}
}
