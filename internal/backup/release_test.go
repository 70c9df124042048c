package backup

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"github.com/kvd-db/kvd/internal/release"
)

func TestReleaseTable(t *testing.T) {
	page, err := os.ReadFile("../../docs/operate/upgrading.md")
	must(t, err)
	row := fmt.Sprintf(`\n\| %s \|.*\| %d \|\n`, regexp.QuoteMeta(release.Number), format)
	if !regexp.MustCompile(row).Match(page) {
		t.Errorf("docs/operate/upgrading.md must list release %s with backup format %d", release.Number, format)
	}
}
