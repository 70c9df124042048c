package literal

import (
	"regexp"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// Word is one word of a line, quotes and escapes as they were typed.
type Word struct {
	Text  string
	Start int // offset in bytes in the line
}

// Split takes a line apart at white space that is not in quotes. A word that begins with
// # starts a comment, which ends the line. A quote that is still open is an error of kind
// Invalid; the words are returned nevertheless, the open one last.
func Split(line string) ([]Word, error) { return split(line, false) }

// SplitTyped is Split for a prompt, where a word, or the value in --flag=VALUE, may also stand in single quotes. See Requote.
func SplitTyped(line string) ([]Word, error) { return split(line, true) }

var singleQuoted = regexp.MustCompile(`^(--[a-z-]+=)?'([^']*)('?)`)

// Requote turns a word in single quotes, between which nothing is special, into the word for Parse that means the same.
func Requote(word string) string {
	m := singleQuoted.FindStringSubmatch(word)
	switch {
	case m == nil:
		return word
	case isBare([]byte(m[2])):
		return m[1] + m[2]
	}
	return m[1] + Quote([]byte(m[2]))
}

func split(line string, typed bool) ([]Word, error) {
	var words []Word
	for i := 0; i < len(line); {
		if isSpace(line[i]) {
			i++
			continue
		}
		if line[i] == '#' {
			return words, nil
		}
		if m := singleQuoted.FindStringSubmatch(line[i:]); typed && m != nil {
			words = append(words, Word{Text: m[0], Start: i})
			if i += len(m[0]); m[3] == "" || i < len(line) && !isSpace(line[i]) {
				return words, kv.Errorf(kv.Invalid, `%s: a closing quote must end the word; a text with ' in it stands in double quotes`, m[0])
			}
			continue
		}
		end, open := wordEnd(line, i)
		words = append(words, Word{Text: line[i:end], Start: i})
		if open {
			return words, kv.Errorf(kv.Invalid, `%s: the closing quote is missing; write a plain quote as "\""`, line[i:end])
		}
		i = end
	}
	return words, nil
}

// wordEnd is where the word at start ends, and whether a quote is open there.
func wordEnd(line string, start int) (end int, open bool) {
	i := start
	for i < len(line) {
		switch c := line[i]; {
		case open && c == '\\':
			i++ // whatever follows is not the closing quote
		case c == '"':
			open = !open
		case !open && isSpace(c):
			return i, false
		}
		i++
	}
	return len(line), open
}

// SplitList takes a list apart at commas that are not in quotes. An empty list has no
// members.
func SplitList(list string) []string {
	if list == "" {
		return nil
	}
	var members []string
	start, open := 0, false
	for i := 0; i < len(list); i++ {
		switch c := list[i]; {
		case open && c == '\\':
			i++
		case c == '"':
			open = !open
		case c == ',' && !open:
			members = append(members, list[start:i])
			start = i + 1
		}
	}
	return append(members, list[start:])
}

func isSpace(c byte) bool { return strings.IndexByte(" \t\r\n\v\f", c) >= 0 }
