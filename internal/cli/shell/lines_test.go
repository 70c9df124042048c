package shell

import (
	"bufio"
	"context"
	"io"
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

func TestScriptRefusesSingleQuotes(t *testing.T) {
	for line, refused := range map[string]bool{`put it's "'a'" # 'b'`: false, "put 'tis a": false, "scan --from='a'": true, "put a 'b'": true} {
		ran := false
		s := &Script{Talk: io.Discard, Explain: error.Error, Execute: func(context.Context, []string) error { ran = true; return nil }}
		if err := s.Run(t.Context(), strings.NewReader(line)); ran == refused || (err != nil) != refused {
			t.Errorf("%s: ran is %v, with the error %v", line, ran, err)
		}
	}
}
