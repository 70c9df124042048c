// Package verdict removes from an error message what it says about the outcome of a request.
//
// A node's refusal describes one attempt: "the request had no effect; try again". If an earlier attempt
// may have been executed, that text is wrong for the request, and following its advice can apply a
// write twice. Nodes of all releases send such texts, so whoever quotes one must remove them.
package verdict

import (
	"regexp"
	"strings"
)

// clauses matches a quoted key, which is the user's text, a claim of no effect, or advice to retry.
// clients/python/src/kvd/_errors.py has the same expression.
var clauses = regexp.MustCompile(`"(?:[^"\\]|\\.)*"` +
	`|(?:[;,:]? (?:so |and )?|^)(?:(?:the request|this attempt) (?:had no effect|was not executed)|nothing was (?:written|committed|changed))` +
	`| was not (?:executed and never will be|applied, and that is final)` +
	`|[;,:] (?:and |then )?(?:try again|retry)\b[^;]*`)

// Remove returns the cause that a message names, for use in an error whose outcome is unknown.
func Remove(message string) string {
	return clauses.ReplaceAllStringFunc(message, func(s string) string {
		switch {
		case strings.HasPrefix(s, `"`):
			return s
		case strings.HasPrefix(s, " was not"): // the sentence needs its verb
			return " was refused"
		}
		return ""
	})
}
