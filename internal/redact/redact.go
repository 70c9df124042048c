// Package redact removes keys and the names of users from the sentences of events, problems and errors,
// for readers who may see the state of a cluster but not its data. Events are stored as text, also by
// earlier releases, so their parts can be told apart only by the wording.
package redact

import "regexp"

// Hidden takes the place of a key or a name.
const Hidden = "(hidden)"

var (
	// A sentence that was shortened may lack the closing quote.
	quoted = regexp.MustCompile(`\b(at|key|prefix|user|role) "(?:[^"\\]|\\.?)*"?`)
	// Errors of the storage engine print full keys in hexadecimal. Those have the ID of a keyspace near
	// their start, whose upper bytes are zero.
	hexadecimal = regexp.MustCompile(`\b(?:[0-9a-f]{2}){0,2}0000(?:[0-9a-f]{2}){3,}[0-9a-f]?`)
)

// Text returns a sentence without the keys and names in it.
func Text(s string) string {
	return hexadecimal.ReplaceAllLiteralString(quoted.ReplaceAllString(s, "$1 "+Hidden), Hidden)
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
