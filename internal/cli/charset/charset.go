// Package charset converts text in many encodings to UTF-8.
//
// The encoding comes from a byte order mark, or else from the caller, and defaults to UTF-8. The
// package never guesses an encoding, and never substitutes replacement characters.
package charset

import (
	"bufio"
	"bytes"
	"io"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"

	"github.com/kvd-db/kvd/kv"
)

// BufferBytes is how far the readers of this package can peek ahead.
const BufferBytes = 64 << 10

// Encoding is a text encoding. The zero value is UTF-8.
type Encoding struct {
	name  string
	table encoding.Encoding // nil for UTF-8; decodes invalid input as U+FFFD
}

// marked lists the encodings that have a byte order mark. UTF-32LE precedes UTF-16LE because its
// mark begins with the UTF-16LE mark. unicode.BOMOverride would not tell which encoding it chose, and
// that decides whether U+FFFD is an error.
var marked = []struct {
	mark string
	Encoding
}{
	{"\xef\xbb\xbf", Encoding{name: "utf-8"}},
	{"\xff\xfe\x00\x00", Encoding{name: "utf-32le", table: utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)}},
	{"\x00\x00\xfe\xff", Encoding{name: "utf-32be", table: utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)}},
	{"\xff\xfe", Encoding{name: "utf-16le", table: unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)}},
	{"\xfe\xff", Encoding{name: "utf-16be", table: unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)}},
}

// aliases maps common encoding names that the registries lack or define differently.
var aliases = map[string]string{
	"utf8": "utf-8", "utf16": "utf-16le", "utf-16": "utf-16le", "utf16le": "utf-16le", "utf16be": "utf-16be",
	"latin-1": "latin1", "macroman": "macintosh", "mac-roman": "macintosh",
	"cp874": "windows-874", "cp932": "shift_jis", "cp949": "euc-kr", "cp950": "big5",
}

// Common returns the names of the most common encodings. Named accepts many more.
func Common() []string {
	return []string{
		"utf-8", "utf-16le", "utf-16be", "latin-1", "windows-1250", "windows-1251", "windows-1252",
		"cp850", "macintosh", "shift_jis", "gbk", "big5", "euc-kr",
	}
}

// Named returns the encoding with the given IANA or HTML name. An empty name selects UTF-8.
func Named(given string) (Encoding, error) {
	name := strings.ToLower(given)
	if name == "" {
		return Encoding{}, nil
	}
	if other, ok := aliases[name]; ok {
		name = other
	}
	for _, m := range marked {
		if m.name == name {
			return m.Encoding, nil
		}
	}
	table, err := ianaindex.IANA.Encoding(name)
	if table == nil || err != nil {
		table, err = htmlindex.Get(name)
	}
	if err != nil {
		return Encoding{}, kv.Errorf(kv.Invalid, "unknown encoding %q: common encodings are %s",
			given, strings.Join(Common(), " "))
	}
	return Encoding{name: name, table: table}, nil
}

// Read returns a reader of the text as UTF-8, without its byte order mark. On invalid input, the
// reader fails with a kv.Error that gives the position.
func (e Encoding) Read(r io.Reader) *bufio.Reader {
	text, found := e.decode(r)
	return bufio.NewReaderSize(transform.NewReader(text, &checker{encoding: found}), BufferBytes)
}

// Bytes is like Read, but passes arbitrary bytes through unless the input has a UTF-16 or UTF-32
// byte order mark. It is meant for input such as scripts.
func Bytes(r io.Reader) io.Reader {
	text, found := Encoding{}.decode(r)
	if found.table == nil {
		return text
	}
	return transform.NewReader(text, &checker{encoding: found})
}

func (e Encoding) decode(r io.Reader) (io.Reader, Encoding) {
	in := bufio.NewReaderSize(r, BufferBytes)
	head, _ := in.Peek(4) // the next read repeats any error
	for _, m := range marked {
		if bytes.HasPrefix(head, []byte(m.mark)) {
			_, _ = in.Discard(len(m.mark))
			e = m.Encoding
			break
		}
	}
	if e.table == nil {
		return in, e
	}
	return e.table.NewDecoder().Reader(in), e
}
