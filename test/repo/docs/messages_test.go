package docs

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// messageTable matches the rows of a table in which a reader looks up a message.
	messageTable = regexp.MustCompile(`\| The message contains \|.*\n\|-.*\n((?:\|.*\n)+)`)
	codeSpan     = regexp.MustCompile("`([^`]+)`")
)

// TestQuotedMessagesExist checks that the product still has each text in the first column of such a table.
func TestQuotedMessagesExist(t *testing.T) {
	var source, manual strings.Builder
	must(t, fs.WalkDir(os.DirFS("../../.."), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "bin", "dist", "test", "sim", "bench"}, name):
			return fs.SkipDir
		case strings.HasSuffix(name, ".md"):
			manual.WriteString(readFile(t, name))
		case strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go"):
			source.WriteString(readFile(t, name))
		}
		return nil
	}))
	tables := messageTable.FindAllStringSubmatch(manual.String(), -1)
	if len(tables) == 0 {
		t.Error("the manual has no table of messages in the form that this test expects")
	}
	for _, table := range tables {
		for row := range strings.Lines(table[1]) {
			for _, text := range codeSpan.FindAllStringSubmatch(strings.Split(row, "|")[1], -1) {
				if !strings.Contains(source.String(), text[1]) {
					t.Errorf("the manual quotes %q, which no message contains", text[1])
				}
			}
		}
	}
}
