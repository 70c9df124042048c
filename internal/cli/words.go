package cli

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// parse parses keys.
func (c *invocation) parse(words ...string) ([][]byte, error) {
	out := make([][]byte, len(words))
	for i, w := range words {
		var err error
		if out[i], err = parseKeyBy(c, c.parseValue, w); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// parseValue parses a value.
func (c *invocation) parseValue(word string) ([]byte, error) {
	return c.parseBy(c.source.Parse, literal.SourceNotation(word), word)
}

// parseInline is like parseValue, but reads neither a file nor standard input.
func (c *invocation) parseInline(word string) ([]byte, error) {
	return c.parseBy(literal.Parse, literal.Notation(word), word)
}

const ambiguousWord = "%.60q is ambiguous: add --literal to use the text unchanged, or --notation to read it as %s"

// parseBy parses a word with parse, or uses it unchanged if --literal is set. notation describes how
// parse reads the word. A shell cannot tell kvcli whether the user typed a word or a variable held
// it, so there a notation needs a flag.
func (c *invocation) parseBy(parse func(string) ([]byte, error), notation, word string) ([]byte, error) {
	if c.globals.literal {
		return []byte(c.text(word)), nil
	}
	if notation != "" && c.app.mode == modeOnce && !c.globals.notation {
		if literal.Notation(word) == "" {
			return nil, usage(ambiguousWord+"; put and cas also take --value-file FILE, with - for standard input", word, notation)
		}
		return nil, usage(ambiguousWord, word, notation)
	}
	b, err := parse(word)
	switch {
	case kv.KindOf(err) != kv.Invalid:
		return b, err
	case c.app.mode == modeOnce: // do not suggest quotes, which a shell would strip
		return nil, usage("%s; to use the text unchanged, pass --literal instead of --notation", kv.AsError(err).Message)
	}
	return nil, usage("%s; to use the text unchanged, write %s", kv.AsError(err).Message, literal.Quote([]byte(word)))
}

// valueFile is the flag that replaces the argument VALUE.
type valueFile struct{ name string }

func (v *valueFile) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&v.name, "value-file", "", "`FILE` store the exact contents of this file instead of VALUE (- for standard input)")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		first := strings.Fields(cmd.Use)[1]
		if cmd.Flags().Changed("value-file") {
			return exactly(first)(cmd, args)
		}
		return exactly(first, "VALUE")(cmd, args)
	}
}

// parse returns the key and the value.
func (v *valueFile) parse(c *invocation, args []string) ([][]byte, error) {
	words, err := c.parse(args[0])
	if err != nil {
		return nil, err
	}
	var value []byte
	if len(args) > 1 {
		value, err = c.parseValue(args[1])
	} else {
		value, err = c.source.Read(c.text(v.name))
	}
	return append(words, value), err
}

// text returns a word, such as a file name, as a shell would pass it. Words from a prompt or script
// still have their quotes, which text removes.
func (c *invocation) text(word string) string {
	if c.app.mode != modeOnce && strings.HasPrefix(word, `"`) && !literal.IsTuple(word) {
		if b, err := literal.Parse(word); err == nil {
			return string(b)
		}
	}
	return word
}

// texts applies text to each word of another program's command line.
func (c *invocation) texts(words []string) []string {
	out := make([]string, len(words))
	for i, w := range words {
		out[i] = c.text(w)
	}
	return out
}

var negative = regexp.MustCompile(`^-\.?[0-9]`)

// runsOthers lists the commands whose arguments contain another command.
var runsOthers = []string{"explain", "watch", "lock"}

// reorderNegatives allows commands such as "put KEY -5" and "begin ro at -5s". An argument that
// begins like a negative number would be parsed as a flag, so it is moved after "--" together with
// the positional arguments that follow it.
func reorderNegatives(root *cobra.Command, args []string) []string {
	front := []string{} // not nil, or cobra would use os.Args
	cmd, _, err := root.Find(args)
	if err != nil || slices.Contains(runsOthers, cmd.Name()) || !slices.ContainsFunc(args, negative.MatchString) {
		return append(front, args...)
	}
	var back []string
	for i := 0; i < len(args); i++ {
		switch a := args[i]; {
		case a == "--":
			return slices.Concat(front, []string{"--"}, back, args[i+1:])
		case negative.MatchString(a), len(back) > 0 && (a == "-" || !strings.HasPrefix(a, "-")):
			back = append(back, a)
		case !takesValue(cmd, a):
			front = append(front, a)
		case i+1 == len(args): // the value is missing; do not let "--" become it
			return append(front, a)
		default:
			front, i = append(front, a, args[i+1]), i+1
		}
	}
	return slices.Concat(front, []string{"--"}, back)
}

// flagOf returns the flag that a word such as --output or -o names, or nil.
func flagOf(cmd *cobra.Command, word string) *pflag.Flag {
	if name, long := strings.CutPrefix(word, "--"); long {
		return cmd.Flag(name)
	}
	if len(word) == 2 && word[0] == '-' {
		return cmp.Or(cmd.Flags().ShorthandLookup(word[1:]), cmd.Root().PersistentFlags().ShorthandLookup(word[1:]))
	}
	return nil
}

// takesValue reports whether a word is a flag whose value is the next word.
func takesValue(cmd *cobra.Command, word string) bool {
	f := flagOf(cmd, word)
	return f != nil && f.NoOptDefVal == ""
}

// flagError converts a flag parsing error into a usage error.
func flagError(cmd *cobra.Command, err error) error {
	if errors.As(err, new(*pflag.NotExistError)) || errors.As(err, new(*pflag.InvalidSyntaxError)) {
		if cmd.GroupID == dataGroup && !slices.Contains(runsOthers, cmd.Name()) {
			return usage("%v; if this is a key or value, put -- before it and all flags before the --", err)
		}
	}
	return usage("%v", err)
}
