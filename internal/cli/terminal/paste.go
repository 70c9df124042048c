package terminal

import (
	"strings"

	"github.com/kvd-db/kvd/internal/literal"
)

// These are xterm's escape sequences for bracketed paste.
const (
	markPastes, markNoPastes = "\x1b[?2004h", "\x1b[?2004l"
	pasteBegins, pasteEnds   = "\x1b[200~", "\x1b[201~"
)

// splitPaste splits text that was pasted after head into the part that continues head and further
// lines. A line end inside quotes is data. Empty lines are dropped.
func splitPaste(head, text string) (first string, rest []string) {
	var lines []string
	for text != "" {
		n := lineLength(head, text)
		if n > 0 || head != "" {
			lines, head = append(lines, text[:n]), ""
		}
		text = text[min(n+1, len(text)):]
	}
	if len(lines) == 0 {
		return "", nil
	}
	return lines[0], lines[1:]
}

// lineLength returns the offset in text of the first line end outside quotes, or len(text).
func lineLength(head, text string) int {
	for from := 0; ; {
		end := strings.IndexAny(text[from:], "\r\n")
		if end < 0 {
			return len(text)
		}
		end += from
		quote := openQuote(head + text[from:end])
		if quote == "" {
			return end
		}
		head, from = quote, end+1 // only the open quote matters for the rest
	}
}

// openQuote returns the quote that is open at the end of line, or "".
func openQuote(line string) string {
	words, err := literal.SplitTyped(line + "\n")
	if err == nil {
		return ""
	}
	switch last := words[len(words)-1].Text; {
	case !strings.HasSuffix(last, "\n"):
		return ""
	case literal.Requote(last) != last:
		return "'"
	}
	return `"`
}
