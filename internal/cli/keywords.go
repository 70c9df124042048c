package cli

import (
	"bytes"
	"regexp"
	"slices"

	"github.com/kvd-db/kvd/internal/codec/tuples"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

var (
	// jsonKey matches a binary key as JSON output has it. As a value, the same word is plain JSON.
	jsonKey = regexp.MustCompile(`^\{"b64": ?"([A-Za-z0-9+/]*=*)"\}$`)
	// nearTuple matches how other tools and languages write a tuple that begins with a string.
	nearTuple = regexp.MustCompile(`^(\w+:)?\(["']`)
)

// parseKeyBy parses a key with parse, which handles the notations that values have too. It gives a
// word of a script no new meaning without --notation, because scripts may hold such keys as text.
func parseKeyBy(c *invocation, parse func(string) ([]byte, error), word string) ([]byte, error) {
	interpreted := c.app.mode == modePrompt || c.globals.notation
	switch m := jsonKey.FindStringSubmatch(word); {
	case c.globals.literal:
	case m != nil && interpreted:
		return parse("b64:" + m[1])
	case m != nil:
		return nil, usage(ambiguousWord, word, "base64")
	case interpreted && nearTuple.MatchString(word):
		return nil, usage(`%.60s would be plain text: write a tuple as @("user",7), or add --literal`, word)
	}
	return parse(word)
}

// parseKeyInline is like parse for one key, but reads neither a file nor standard input.
func (c *invocation) parseKeyInline(word string) ([]byte, error) {
	return parseKeyBy(c, c.parseInline, word)
}

// prefixEnd returns the end of the range that a word selects as a prefix. A tuple selects only the
// tuples that continue it: the bytes of ("a") also begin those of ("a\x00").
func prefixEnd(c *invocation, word string, prefix []byte) []byte {
	if literal.IsTuple(word) && !c.globals.literal && len(prefix) > 0 {
		return append(slices.Clip(prefix), tuples.Escape)
	}
	return kv.PrefixEnd(prefix)
}

// formatPrefix returns the word for which prefixEnd gives the same end.
func formatPrefix(prefix, end []byte) string {
	if bytes.Equal(end, kv.PrefixEnd(prefix)) {
		return literal.Format(prefix)
	}
	return literal.FormatKey(prefix)
}

// noticeKey formats a key for a line of standard error that scripts may read. Only a terminal gets tuples.
func (c *invocation) noticeKey(key []byte) string {
	if c.app.errTTY {
		return literal.FormatKey(key)
	}
	return literal.Format(key)
}
