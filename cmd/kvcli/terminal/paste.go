package terminal

import (
	"bytes"
	"strings"
	"unicode"

	"github.com/kvd-db/kvd/cmd/kvcli/literal"
)

// These are xterm's escape sequences for bracketed paste.
const (
	markPastes, markNoPastes = "\x1b[?2004h", "\x1b[?2004l"
	pasteBegins, pasteEnds   = "\x1b[200~", "\x1b[201~"
)

// pasteFilter passes the first pasted line through without its line end, and queues the other
// lines.
type pasteFilter struct {
	pasting bool
	held    []byte   // text pasted so far, or a partial paste marker
	waiting []string // queued pasted lines
}

// take filters input and returns the bytes to pass to the editor.
func (f *pasteFilter) take(in []byte) (keys []byte) {
	for _, b := range in {
		f.held = append(f.held, b)
		if f.pasting {
			if text, ended := bytes.CutSuffix(f.held, []byte(pasteEnds)); ended {
				keys = append(keys, f.pasted(string(text))...)
				f.pasting, f.held = false, nil
			}
			continue
		}
		for !strings.HasPrefix(pasteBegins, string(f.held)) {
			keys, f.held = append(keys, f.held[0]), f.held[1:]
		}
		if len(f.held) == len(pasteBegins) {
			f.pasting, f.held = true, nil
		}
	}
	// A lone ESC byte is the Escape key, not the start of a paste marker.
	if !f.pasting && len(in) == 1 && len(f.held) == 1 {
		keys, f.held = append(keys, f.held...), nil
	}
	return keys
}

func (f *pasteFilter) pasted(text string) (first string) {
	for i, line := range strings.FieldsFunc(text, func(r rune) bool { return r == '\r' || r == '\n' }) {
		if i == 0 {
			first = typeable(line)
		} else {
			f.waiting = append(f.waiting, typeable(line))
		}
	}
	return first
}

// next removes and returns the next queued line, or "" if there is none.
func (f *pasteFilter) next() (line string) {
	if len(f.waiting) > 0 {
		line, f.waiting = f.waiting[0], f.waiting[1:]
	}
	return line
}

// typeable replaces characters that the editor would interpret as keystrokes. An unquoted tab
// becomes a space, and other control characters become escapes.
func typeable(line string) string {
	var b strings.Builder
	quoted, escaped := false, false
	for _, r := range line {
		switch {
		case r == '\t' && !quoted:
			b.WriteByte(' ')
		case unicode.IsControl(r):
			b.WriteString(strings.Trim(literal.Quote([]byte(string(r))), `"`))
		default:
			b.WriteRune(r)
		}
		quoted, escaped = quoted != (r == '"' && !escaped), quoted && r == '\\' && !escaped
	}
	return b.String()
}
