package literal

import (
	"bufio"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
)

// TestReadLine: lines are whole whatever the reader's buffer holds, the last one may lack its newline, and none is too long.
func TestReadLine(t *testing.T) {
	tooLong := errors.New("too long")
	long := strings.Repeat("x", 99)
	for text, want := range map[string]struct {
		lines []string
		end   error
	}{
		"":                             {nil, io.EOF},
		"a\n\n" + long + "\nb":         {[]string{"a\n", "\n", long + "\n", "b"}, io.EOF},
		"a\n" + long + "x\nnot read\n": {[]string{"a\n"}, tooLong},
	} {
		var got []string
		in := bufio.NewReaderSize(strings.NewReader(text), 16)
		line, err := ReadLine(in, 100, tooLong)
		for ; err == nil; line, err = ReadLine(in, 100, tooLong) {
			got = append(got, string(line))
		}
		if !slices.Equal(got, want.lines) || !errors.Is(err, want.end) {
			t.Errorf("%q is read as %q and ends with %v; want %q, %v", text, got, err, want.lines, want.end)
		}
	}
}
