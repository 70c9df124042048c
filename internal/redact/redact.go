// Package redact removes keys and the names of users from the sentences of events, problems and errors,
// for readers who may see the state of a cluster but not its data. Events are stored as text, also by
// earlier releases, so the package relies on notation: a sentence prints a key or a name with %q or as a
// tuple, and a full key with %x. Everything in quotes is hidden unless it is known to be public, which
// covers new sentences.
package redact

import (
	"regexp"
	"strings"
)

// Hidden takes the place of a key or a name.
const Hidden = "(hidden)"

const (
	// A sentence that was shortened may lack the closing quote. A quote after a space may therefore
	// close a string or open one of the next sentence, so all that follows it is hidden.
	text = `"(?: "(?s:.*)|[^"\\]|\\.?)*"?`
	// A tuple has no spaces outside its strings, and may follow a text.
	tuple = `@\((?:` + text + `|[^\s"])*`
)

var (
	quoted = regexp.MustCompile(`(?:\bkeyspace |--[a-z-]+ )"[\w.,=:-]*"|` + text + `(?:` + tuple + `)?|` + tuple)
	// Errors of the storage engine print full keys in hexadecimal. Those have the ID of a keyspace near
	// their start, whose upper bytes are zero except for the bit of revisioned keyspaces.
	hexadecimal = regexp.MustCompile(`\b(?:(key )[0-9a-f]{8,}|(?:[0-9a-f]{2}){0,2}[08]000[0-9a-f]{6,})`)
)

// Text returns a sentence without the keys and names in it. The names of keyspaces and the values of
// flags remain.
func Text(s string) string {
	s = quoted.ReplaceAllStringFunc(s, func(match string) string {
		switch {
		case match[0] != '"' && match[0] != '@':
			return match
		case strings.HasSuffix(match, "):"): // the colon belongs to the sentence
			return Hidden + ":"
		}
		return Hidden
	})
	return hexadecimal.ReplaceAllString(s, "${1}"+Hidden)
}

// Texts returns a copy of a list of sentences, without the keys and names in them.
func Texts(all []string) (shown []string) {
	for _, s := range all {
		shown = append(shown, Text(s))
	}
	return shown
}

// Value returns Hidden, or "" if s is empty.
func Value(s string) string {
	if s == "" {
		return ""
	}
	return Hidden
}
