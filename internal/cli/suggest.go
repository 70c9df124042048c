package cli

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// otherNames maps the command names of other stores and of shells to kvcli's names. The first name
// that exists at that level of the command tree is suggested.
var otherNames = map[string][]string{
	"set": {"put"}, "insert": {"put"}, "write": {"put"}, "read": {"get"}, "cat": {"get"}, "incr": {"add"},
	"delete": {"del", "drop", "revoke"}, "rm": {"del", "drop", "revoke"},
	"remove": {"del", "drop", "revoke"}, "del": {"drop", "revoke"},
	"ls": {"scan", "list"}, "expire": {"renew"}, "keys": {"scan"},
}

// suggestion returns a clause that names the subcommands of parent that the user may have meant by
// word, or "" if there are none.
func suggestion(parent *cobra.Command, word string) string {
	parent.SuggestionsMinimumDistance = min(2, len(word)/3) // any two short words are similar
	names := parent.SuggestionsFor(word)
	for _, name := range otherNames[strings.ToLower(word)] {
		if slices.ContainsFunc(parent.Commands(), func(sub *cobra.Command) bool { return sub.Name() == name }) {
			names = []string{name}
			break
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "; did you mean " + strings.Join(names, " or ") + "?"
}

// unknownCommand matches cobra's error for an unknown top-level command, which has no type.
var unknownCommand = regexp.MustCompile(`^unknown command "([^"]*)"`)

// explainUsage returns the usage error for a command line that cobra rejected.
func explainUsage(root *cobra.Command, err error) error {
	if m := unknownCommand.FindStringSubmatch(err.Error()); m != nil {
		if meant := suggestion(root, m[1]); meant != "" {
			return usage("%s%s", m[0], meant)
		}
	}
	return usage("%v; run kvcli --help to list the commands", err)
}
