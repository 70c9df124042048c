package literal

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/kvd-db/kvd/kv"
)

// Source parses words, including the notations @file and -, which read their bytes from elsewhere.
type Source struct {
	// Stdin is the input for the word -. It is nil if standard input is in use, as in a script.
	Stdin io.Reader
	// Open opens the file of the word @file. It is nil if files are not available.
	Open func(path string) (_ io.Reader, closer func(), _ error)
	// BytesMax limits the bytes read from a file or from Stdin. 0 means kv.ValueBytesMax.
	BytesMax int64
}

// Parse parses one word. Its errors have the kind Invalid, or Limit for an oversized file.
func (s *Source) Parse(word string) ([]byte, error) {
	switch {
	case word == "-":
		return s.readStdin()
	case strings.HasPrefix(word, "@") && !IsTuple(word):
		return s.readFile(word[1:])
	}
	return Parse(word)
}

// Read returns the contents of a file, or of standard input if name is -.
func (s *Source) Read(name string) ([]byte, error) {
	if name == "-" {
		return s.readStdin()
	}
	return s.readFile(name)
}

// SourceNotation is like Notation, for Source.Parse.
func SourceNotation(word string) string {
	switch {
	case word == "-":
		return "standard input"
	case strings.HasPrefix(word, "@") && !IsTuple(word):
		return "the name of a file"
	}
	return Notation(word)
}

// Notation describes how Parse reads a word. It returns "" if Parse returns the word unchanged.
func Notation(word string) string {
	switch {
	case IsTuple(word):
		return "a tuple"
	case strings.HasPrefix(word, `"`):
		return "quoted text"
	case strings.HasPrefix(word, "0x"):
		return "hexadecimal"
	case strings.HasPrefix(word, "b64:"):
		return "base64"
	}
	return ""
}

func (s *Source) readStdin() ([]byte, error) {
	if s.Stdin == nil {
		return nil, kv.Errorf(kv.Invalid, `- means standard input, which is not available here: write the value itself, or name a file`)
	}
	in := s.Stdin
	s.Stdin = nil // make a second - fail instead of reading nothing
	b, err := readBounded(in, s.bytesMax())
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "standard input: %v", err)
	}
	return b, nil
}

func (s *Source) readFile(path string) ([]byte, error) {
	if s.Open == nil {
		return nil, kv.Errorf(kv.Invalid, "files are not available here: write the value itself")
	}
	f, closer, err := s.Open(path)
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "cannot read the file: %v", err)
	}
	defer closer()
	b, err := readBounded(f, s.bytesMax())
	if kv.KindOf(err) == kv.Limit {
		return nil, err
	}
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "%s: %v", path, err)
	}
	return b, nil
}

func (s *Source) bytesMax() int64 {
	if s.BytesMax > 0 {
		return s.BytesMax
	}
	return kv.ValueBytesMax
}

func readBounded(r io.Reader, bytesMax int64) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, bytesMax+1))
	if err == nil && int64(len(b)) > bytesMax {
		err = kv.LimitError("the length of the value", bytesMax, int64(len(b)), "store it in parts under several keys")
	}
	return b, err
}

// Parse parses one word in a self-contained notation. Unlike Source.Parse, it reads neither
// files nor standard input.
func Parse(word string) ([]byte, error) {
	switch {
	case IsTuple(word):
		return parseTuple(word, false)
	case strings.HasPrefix(word, `"`):
		b, closed, err := unquote(word)
		if err == nil && !closed {
			err = kv.Errorf(kv.Invalid, `%s: the closing quote is missing`, word)
		}
		return b, err
	case strings.HasPrefix(word, "0x"):
		b, err := hex.DecodeString(word[2:])
		if err != nil {
			return nil, kv.Errorf(kv.Invalid, `%s: 0x must be followed by pairs of hexadecimal digits`, word)
		}
		return b, nil
	case strings.HasPrefix(word, "b64:"):
		b, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(word[4:], "="))
		if err != nil {
			return nil, kv.Errorf(kv.Invalid, `%s: b64: must be followed by base64 in the standard alphabet`, word)
		}
		return b, nil
	}
	return []byte(word), nil
}

// ParsePrefix parses a word that is still being typed. It allows an open quote or tuple, and drops an
// incomplete escape, digit group or number at the end.
func ParsePrefix(word string) ([]byte, error) {
	switch {
	case IsTuple(word):
		return parseTuple(word, true)
	case strings.HasPrefix(word, `"`):
		b, _, err := unquote(word)
		if errors.Is(err, errHalfEscape) {
			err = nil
		}
		return b, err
	case strings.HasPrefix(word, "0x") && len(word)%2 == 1:
		return Parse(word[:len(word)-1])
	case strings.HasPrefix(word, "b64:"):
		digits := strings.TrimRight(word[4:], "=")
		return Parse("b64:" + digits[:len(digits)/4*4])
	}
	return Parse(word)
}

// errHalfEscape reports an escape that is cut off by the end of the word.
var errHalfEscape = kv.Errorf(kv.Invalid, `the text ends in the middle of an escape: the valid escapes are \n \r \t \" \\ \xNN and \uNNNN`)

// unquote parses a word that begins with a quote. On error, it also returns the bytes parsed so
// far.
func unquote(word string) (b []byte, closed bool, err error) {
	b = make([]byte, 0, len(word))
	for i := 1; i < len(word); {
		switch c := word[i]; c {
		case '"':
			if i != len(word)-1 {
				return b, true, kv.Errorf(kv.Invalid, `%s: there is text after the closing quote; write a quote inside the text as \"`, word)
			}
			return b, true, nil
		case '\\':
			unescaped, n, err := unescape(word[i:])
			if err != nil {
				return b, false, err
			}
			b, i = append(b, unescaped...), i+n
		default:
			b, i = append(b, c), i+1
		}
	}
	return b, false, nil
}

// halfEscape matches the beginning of an escape.
var halfEscape = regexp.MustCompile(`^\\(x[[:xdigit:]]?|u[[:xdigit:]]{0,3}|U[[:xdigit:]]{0,7})?$`)

// unescape parses the escape at the start of s and returns its bytes and its length in s. It accepts
// Go's escapes, which include those that kvcli prints in JSON.
func unescape(s string) (b []byte, n int, err error) {
	r, multibyte, tail, err := strconv.UnquoteChar(s, '"')
	switch {
	case err != nil && halfEscape.MatchString(s):
		return nil, 0, errHalfEscape
	case err != nil:
		return nil, 0, kv.Errorf(kv.Invalid, `%.4s does not begin with a valid escape: use \n \r \t \" \\ \xNN or \uNNNN`, s)
	case multibyte:
		return utf8.AppendRune(nil, r), len(s) - len(tail), nil
	}
	return []byte{byte(r)}, len(s) - len(tail), nil
}
