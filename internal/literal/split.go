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

// Split splits a line at white space outside quotes and tuples. A word that begins with # starts a
// comment that runs to the end of the line. For an unclosed quote or tuple, Split returns an error of
// kind Invalid along with the words, including the unclosed one.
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
		word, open := firstWord(line[i:], isSpace)
		words = append(words, Word{Text: word, Start: i})
		switch open {
		case '"':
			return words, kv.Errorf(kv.Invalid, `%s: the closing quote is missing; write a plain quote as "\""`, word)
		case '(':
			return words, kv.Errorf(kv.Invalid, `%s: the closing parenthesis is missing`, word)
		}
		i += len(word)
	}
	return words, nil
}

var flagName = regexp.MustCompile(`^--[a-z-]+=`)

// firstWord returns s up to the first separator outside quotes and tuples, and the quote or
// parenthesis that is still open there, or 0. Only a quote continues past the end of a line.
func firstWord(s string, separates func(byte) bool) (word string, open byte) {
	tuple, depth := IsTuple(s[len(flagName.FindString(s)):]), 0
	i := 0
	for ; i < len(s) && (!separates(s[i]) || depth > 0 && s[i] != '\n'); i++ {
		switch {
		case s[i] == '"':
			n, closed := quotedLength(s[i:])
			if !closed {
				return s, '"'
			}
			i += n - 1
		case tuple && s[i] == '(':
			depth++
		case tuple && s[i] == ')':
			depth--
		}
	}
	if depth > 0 {
		open = '('
	}
	return s[:i], open
}

// quotedLength returns the length of the quoted text that s begins with, including its quotes.
func quotedLength(s string) (n int, closed bool) {
	for i := 1; i < len(s); i++ {
		switch s[i] {
		case '\\':
			i++
		case '"':
			return i + 1, true
		}
	}
	return len(s), false
}

// SplitList splits a list at commas outside quotes and tuples. It returns nil for an empty list.
func SplitList(list string) (members []string) {
	for more := list != ""; more; {
		member, _ := firstWord(list, func(c byte) bool { return c == ',' })
		members = append(members, member)
		list, more = strings.CutPrefix(list[len(member):], ",")
	}
	return members
}

func isSpace(c byte) bool { return strings.IndexByte(" \t\r\n\v\f", c) >= 0 }
