package shell

import (
	"bufio"
	"strings"

	"github.com/kvd-db/kvd/internal/literal"
)

// lineReader splits a script into lines, which end with LF, CR LF or CR.
type lineReader struct {
	in     *bufio.Reader
	rest   string // the unread text before the next LF
	withLF bool   // the text in rest was terminated by LF, not by the end of the input
}

// next returns the next line without its terminator, or io.EOF.
func (r *lineReader) next() (string, error) {
	if r.rest == "" {
		text, err := literal.ReadLine(r.in, LineBytesMax, errLongLine)
		if err != nil {
			return "", err
		}
		r.rest = strings.TrimRight(string(text), "\r\n")
		r.withLF = text[len(text)-1] == '\n'
	}
	end := r.lineEnd()
	line := r.rest[:end]
	r.rest = r.rest[min(end+1, len(r.rest)):]
	return line, nil
}

// lineEnd returns the offset of the CR that ends the first line of r.rest, or len(r.rest) if there
// is none.
//
// In a script with LF line ends, a CR inside double quotes is data, and a CR before a space is
// white space. The second case arises from "put $key $value" when the keys come from a file with CR
// LF line ends.
func (r *lineReader) lineEnd() int {
	text := r.rest
	quoted, comment := false, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\r' && (comment || !r.withLF || !quoted && !isBlank(text[i+1])):
			return i
		case comment:
		case quoted && c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case c == '#' && !quoted && (i == 0 || isBlank(text[i-1])):
			comment = true
		}
	}
	return len(text)
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' }
