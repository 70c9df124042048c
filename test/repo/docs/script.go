package docs

import (
	"regexp"
	"strings"
)

// Line is one command of a script.
type Line struct {
	Command    string // the shell command
	Background bool   // the line ended with &
	Prints     string // the TEXT of "# prints TEXT", if any
}

// Script returns the commands in all sh blocks of a document, in order, except for make commands.
func Script(document string) []Line {
	const fence, kind = "```", "```sh"
	var lines []Line
	inside, joined := false, ""
	for raw := range strings.Lines(document) {
		line := strings.TrimSpace(raw)
		switch {
		case strings.HasPrefix(line, fence):
			inside = line == kind
			continue
		case !inside:
			continue
		case strings.HasSuffix(line, `\`):
			joined += strings.TrimSuffix(line, `\`)
			continue
		}
		if l, ok := parse(joined + line); ok {
			lines = append(lines, l)
		}
		joined = ""
	}
	return lines
}

var (
	comment = regexp.MustCompile(`(^|\s)#.*$`)
	prints  = regexp.MustCompile(`\s# prints (.+)$`)
)

func parse(text string) (l Line, ok bool) {
	if m := prints.FindStringSubmatch(text); m != nil {
		l.Prints = strings.TrimSpace(m[1])
	}
	l.Command = strings.TrimSpace(comment.ReplaceAllString(text, ""))
	l.Command, l.Background = strings.CutSuffix(l.Command, "&")
	l.Command = strings.TrimSpace(l.Command)
	return l, l.Command != "" && l.Command != "make" && !strings.HasPrefix(l.Command, "make ")
}

var (
	address   = regexp.MustCompile(`(127\.0\.0\.1|localhost):[1-9][0-9]*`)
	temporary = regexp.MustCompile(`/tmp/`)
)

// Addresses returns the distinct loopback addresses in a document, in order of appearance.
func Addresses(document string) []string {
	var list []string
	seen := map[string]bool{}
	for _, a := range address.FindAllString(document, -1) {
		if !seen[a] {
			seen[a] = true
			list = append(list, a)
		}
	}
	return list
}

// Moved returns the document with its addresses replaced according to the map, and /tmp replaced
// with dir.
func Moved(document string, to map[string]string, dir string) string {
	document = address.ReplaceAllStringFunc(document, func(a string) string { return to[a] })
	return temporary.ReplaceAllLiteralString(document, dir+"/")
}
