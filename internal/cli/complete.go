package cli

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// These limits keep key completion fast enough to feel instant.
const (
	completionKeysMax = 50
	completionTimeMax = 300 * time.Millisecond
)

// firstOnly applies complete to the first argument and leaves the other arguments to the shell.
func firstOnly(complete cobra.CompletionFunc) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, partial string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveDefault
		}
		return complete(cmd, args, partial)
	}
}

// completeKey completes keys for a command that takes a key only as its first argument.
func (c *invocation) completeKey(
	cmd *cobra.Command, args []string, partial string,
) ([]string, cobra.ShellCompDirective) {
	return firstOnly(c.completeKeys)(cmd, args, partial)
}

// completeKeys returns the keys that begin with the typed text. Both shell completion and the
// prompt use it.
func (c *invocation) completeKeys(cmd *cobra.Command, _ []string, partial string) ([]string, cobra.ShellCompDirective) {
	prefix, err := literal.ParsePrefix(literal.Requote(partial))
	if err != nil || strings.HasPrefix(partial, "@") && !literal.IsTuple(partial) {
		return nil, cobra.ShellCompDirectiveDefault
	}
	return c.completeFrom(cmd, func(ctx context.Context, db *client.Client) []string {
		r := query.Range{Start: prefix, End: kv.PrefixEnd(prefix), Limit: completionKeysMax, KeysOnly: true}
		keys := appendKeys(nil, r.Scan(ctx, db))
		// The list is truncated. Add the last matching key, so that the common prefix of the
		// candidates is that of all matching keys.
		if len(keys) == completionKeysMax {
			r.Start = kv.Key(keys[len(keys)-1]).Next()
			r.Limit = 1
			r.Reverse = true
			keys = appendKeys(keys, r.Scan(ctx, db))
		}
		words := c.formatCandidates(keys, partial)
		// A half-typed number does not narrow the scan, so the missing keys may match too.
		if len(keys) > completionKeysMax && literal.IsTuple(partial) &&
			slices.ContainsFunc(words, func(w string) bool { return !strings.HasPrefix(w, partial) }) {
			return nil
		}
		return words
	})
}

func (c *invocation) completeKeyspace(
	cmd *cobra.Command, _ []string, partial string,
) ([]string, cobra.ShellCompDirective) {
	return c.completeFrom(cmd, func(ctx context.Context, db *client.Client) (names []string) {
		t, err := db.Admin().Topology(ctx, "")
		if err != nil {
			return nil
		}
		for _, k := range t.Keyspaces {
			if strings.HasPrefix(k.Name, partial) {
				names = append(names, k.Name)
			}
		}
		return names
	})
}

// completeFrom fetches completion candidates from the cluster. It returns none if the cluster does
// not respond within completionTimeMax.
func (c *invocation) completeFrom(
	cmd *cobra.Command, ask func(context.Context, *client.Client) []string,
) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeMax)
	defer cancel()
	db, err := c.client(ctx)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return ask(ctx, db), cobra.ShellCompDirectiveNoFileComp
}

// appendKeys appends the keys of a scan. It returns nil if the scan fails or times out, because the
// editor would insert a prefix that only some of the matching keys have.
func appendKeys(keys [][]byte, pairs iter.Seq2[client.Pair, error]) [][]byte {
	for p, err := range pairs {
		if err != nil {
			return nil
		}
		keys = append(keys, p.Key)
	}
	return keys
}

// formatCandidates formats keys as continuations of the typed text. It uses one notation for all
// keys, because the line editor inserts their common prefix. For shell completion it omits keys
// that need quotes, because the shell would strip them.
func (c *invocation) formatCandidates(keys [][]byte, partial string) (words []string) {
	needsQuotes := func(key []byte) bool { return literal.Format(key) != string(key) }
	quoted := c.app.mode != modeOnce && !literal.IsTuple(partial) &&
		(strings.HasPrefix(partial, `"`) || partial != "" && slices.ContainsFunc(keys, needsQuotes))
	for _, key := range keys {
		switch {
		case strings.HasPrefix(partial, "0x"):
			words = append(words, fmt.Sprintf("0x%x", key))
		case strings.HasPrefix(partial, "'"):
			if !strings.ContainsAny(literal.Quote(key), `'\`) {
				words = append(words, "'"+string(key)+"'")
			}
		case quoted:
			words = append(words, literal.Quote(key))
		case c.app.mode != modeOnce || !needsQuotes(key):
			words = append(words, literal.FormatKey(key))
		}
	}
	return words
}

// candidates completes a word at the prompt by using cobra's completion of commands, flags and flag
// values.
func (a *app) candidates(ctx context.Context, words []string, partial string) []string {
	quiet := *a // share the connection but capture the output
	var out bytes.Buffer
	quiet.streams.out = &out
	quiet.streams.err = &bytes.Buffer{}
	args := append(append([]string{cobra.ShellCompNoDescRequestCmd}, words...), partial)
	_, err := quiet.execute(ctx, args)
	a.connection = quiet.connection
	if err != nil {
		return nil
	}
	var list []string
	for line := range strings.Lines(out.String()) {
		line = strings.TrimRight(line, "\n")
		if isDirective(line) {
			break
		}
		if line != "" {
			list = append(list, line)
		}
	}
	return list
}

// isDirective reports whether line is the last line of cobra's completion output, which is a colon
// and a number.
func isDirective(line string) bool {
	rest, ok := strings.CutPrefix(line, ":")
	if !ok {
		return false
	}
	_, err := strconv.Atoi(rest)
	return err == nil
}
