package literal

import (
	"regexp"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// Word is one word of a line, with its quotes and escapes intact.
type Word struct {
	Text  string
	Start int // byte offset in the line
}

// Split splits a line at unquoted white space. A word that begins with # starts a comment that runs
// to the end of the line. For an unclosed quote, Split returns an error of kind Invalid along with
// the words, including the unclosed one.
func Split(line string) ([]Word, error) { return split(line, false) }

// SplitTyped is like Split, but follows the prompt's syntax, which also allows single quotes around
// a word or around the value in --flag=VALUE. See Requote.
func SplitTyped(line string) ([]Word, error) { return split(line, true) }

var singleQuoted = regexp.MustCompile(`^(--[a-z-]+=)?'([^']*)('?)`)

// Requote converts a single-quoted word, in which no character is special, into an equivalent word
// for Parse.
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
			i += len(m[0])
			if m[3] == "" || i < len(line) && !isSpace(line[i]) {
				return words, kv.Errorf(kv.Invalid, `%s: the word must end with a closing quote; use double quotes for text that contains '`, m[0])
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

// wordEnd returns the end of the word that begins at start, and whether it has an unclosed quote.
func wordEnd(line string, start int) (end int, open bool) {
	i := start
	for i < len(line) {
		switch c := line[i]; {
		case open && c == '\\':
			i++ // skip the escaped character
		case c == '"':
			open = !open
		case !open && isSpace(c):
			return i, false
		}
		i++
	}
	return len(line), open
}

// SplitList splits a list at unquoted commas. It returns nil for an empty list.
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
