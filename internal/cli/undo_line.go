package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/internal/cli/undo"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// undoLine returns the command for o, to be typed where cmd was: in a shell, or at the prompt. It
// has absolute bounds, and repeats the connection flags of cmd, except for the text of a token.
func undoLine(c *invocation, cmd *cobra.Command, o undo.Options, more ...string) string {
	g, prefix := &c.globals, formatPrefix(o.Prefix, o.End)
	words, quote := []string{"kvcli", "undo", forShell(prefix)}, forShell
	if c.app.mode != modeOnce {
		words, quote = []string{"undo", forPrompt(string(o.Prefix))}, forPrompt
	}
	if literal.IsTuple(prefix) && c.app.mode != modeOnce {
		words[1] = prefix
	}
	if literal.IsTuple(prefix) && c.app.defaults.literal || prefix != string(o.Prefix) && c.app.mode == modeOnce {
		words = append(words, "--notation")
	}
	words = append(words, fmt.Sprintf("--after %d --until %d", o.After, o.Until))
	if o.AllChanges {
		words = append(words, "--all-changes")
	}
	if g.keyspace != "" {
		words = append(words, "--keyspace", quote(g.keyspace))
	}
	token := ""
	if g.login.token != "" {
		token = "..."
	}
	for _, f := range []struct{ name, value string }{
		{"target", g.shownTarget()},
		{"cluster-id", g.clusterID},
		{"certs", g.certs},
		{"user", g.login.user},
		{"token-file", g.login.file},
		{"token", token},
		{"etcd-root-password-file", g.login.etcdPasswordFile},
	} {
		// Of the two flags for a token, the one that was overridden is empty.
		if cmd.Flags().Changed(f.name) && (f.value != "" || !strings.HasPrefix(f.name, "token")) {
			words = append(words, "--"+f.name, quote(f.value))
		}
	}
	return strings.Join(append(words, more...), " ")
}

// forPrompt quotes s, if necessary, so that the prompt reads it unchanged, also with --literal.
func forPrompt(s string) string {
	if literal.Format([]byte(s)) == s {
		return s
	}
	return literal.Quote([]byte(s))
}

// offerUndo prints the command that undoes the commits from first to last of a range deletion, on
// a terminal. It prints none for a range with bounds, because undo would cover keys outside them.
func offerUndo(c *invocation, cmd *cobra.Command, r query.Range, first, last kv.Timestamp) {
	if first == 0 || !c.app.errTTY || c.app.session != nil || cmd.Flags().Changed("from") || cmd.Flags().Changed("to") {
		return
	}
	o := undo.Options{Prefix: r.Start, End: r.End, After: undo.Point(first - 1), Until: undo.Point(last)}
	c.printNotice("To undo this, run: " + undoLine(c, cmd, o))
}
