package shell

import (
	"bufio"
	"context"
	"slices"
	"strings"
	"testing"
)

func linesOf(text string) (lines []string) {
	r := lineReader{in: bufio.NewReader(strings.NewReader(text))}
	for line, err := r.next(); err == nil; line, err = r.next() {
		lines = append(lines, line)
	}
	return lines
}

func TestLineEnds(t *testing.T) {
	for text, want := range map[string][]string{
		"# a\rput b 1\r\r  del c\r": {"# a", "put b 1", "", "  del c"},
		"# a\r\nput b 1\r\r\n\n":    {"# a", "put b 1", ""},
		"# \"a\r del b\rdel c\nx":   {`# "a`, " del b", "del c", "x"},
		"put a # b\rdel c\n":        {"put a # b", "del c"},
		"put a \"b\\\"\r#c\"\n":     {"put a \"b\\\"\r#c\""},
		"put a#\r b\n":              {"put a#\r b"},
	} {
		if got := linesOf(text); !slices.Equal(got, want) {
			t.Errorf("%q has the lines %q, want %q", text, got, want)
		}
	}
}

// FuzzLineEnds checks that splitting loses nothing but line ends.
func FuzzLineEnds(f *testing.F) {
	f.Add("# a\rput \"b\\\r\" 1\r\n\\\r\r")
	f.Fuzz(func(t *testing.T, text string) {
		strip := strings.NewReplacer("\r", "", "\n", "").Replace
		if lines := linesOf(text); strip(strings.Join(lines, "")) != strip(text) {
			t.Errorf("%q has the lines %q", text, lines)
		}
	})
}

func TestScriptWarnsOfSingleQuotes(t *testing.T) {
	var talk strings.Builder
	s := &Script{Talk: &talk, Execute: func(context.Context, []string) error { return nil }}
	text := "put it's \"'a'\" # 'b'\nput 'tis a\nscan --from='a'\n" + strings.Repeat("put a 'b'\n", 2*warningsMax)
	if err := s.Run(t.Context(), strings.NewReader(text)); err != nil {
		t.Fatal(err)
	}
	if got := talk.String(); !strings.HasPrefix(got, "line 3: warning") || strings.Count(got, "\n") != warningsMax {
		t.Errorf("the script has said:\n%s", got)
	}
}
