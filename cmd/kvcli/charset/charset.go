// Package charset reads text of any encoding as UTF-8.
//
// A byte order mark says which encoding it is, else the caller does, else it is UTF-8. The package guesses only to word
// a refusal: no byte is ever read as another character than it stands for, and none is replaced.
package charset

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"

	"github.com/kvd-db/kvd/kv"
)

// BufferBytes is how far the readers of this package can look ahead.
const BufferBytes = 64 << 10

// Encoding is a way to write text. The zero value is UTF-8.
type Encoding struct {
	name  string
	order binary.ByteOrder  // of UTF-16
	table encoding.Encoding // of all others; it puts U+FFFD for what is no character
}

// marked are the encodings that have a byte order mark. That of UTF-32LE begins with that of UTF-16LE, so it comes first.
var marked = []struct {
	mark string
	Encoding
}{
	{"\xef\xbb\xbf", Encoding{name: "utf-8"}},
	{"\xff\xfe\x00\x00", Encoding{name: "utf-32le", table: utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)}},
	{"\x00\x00\xfe\xff", Encoding{name: "utf-32be", table: utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)}},
	{"\xff\xfe", Encoding{name: "utf-16le", order: binary.LittleEndian}},
	{"\xfe\xff", Encoding{name: "utf-16be", order: binary.BigEndian}},
}

// aliases are names in common use that the registries lack, or have for something else.
var aliases = map[string]string{
	"utf8": "utf-8", "utf16": "utf-16le", "utf-16": "utf-16le", "utf16le": "utf-16le", "utf16be": "utf-16be",
	"latin-1": "latin1", "macroman": "macintosh", "mac-roman": "macintosh",
	"cp874": "windows-874", "cp932": "shift_jis", "cp949": "euc-kr", "cp950": "big5",
}

// Common are the names that most people need; Named knows many more.
func Common() []string {
	return []string{"utf-8", "utf-16le", "utf-16be", "latin-1", "windows-1250", "windows-1251", "windows-1252", "cp850", "macintosh", "shift_jis", "gbk", "big5", "euc-kr"}
}

// Named finds an encoding by the name that IANA or browsers have for it; "" is UTF-8.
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
		return Encoding{}, kv.Errorf(kv.Invalid, "there is no encoding %q: the common ones are %s", given, strings.Join(Common(), " "))
	}
	return Encoding{name: name, table: table}, nil
}

// Read gives the text as UTF-8, without its mark. Where that is no text, the reader fails with a kv.Error that names the place.
func (e Encoding) Read(r io.Reader) *bufio.Reader {
	text, found := e.decode(r)
	return bufio.NewReaderSize(transform.NewReader(text, &checker{encoding: found}), BufferBytes)
}

// Bytes is Read for input that may have any bytes, as a script may, unless it has a mark.
func Bytes(r io.Reader) io.Reader {
	text, found := Encoding{}.decode(r)
	if found.isUTF8() {
		return text
	}
	return transform.NewReader(text, &checker{encoding: found})
}

func (e Encoding) isUTF8() bool { return e.order == nil && e.table == nil }

func (e Encoding) decode(r io.Reader) (io.Reader, Encoding) {
	in := bufio.NewReaderSize(r, BufferBytes)
	head, _ := in.Peek(4) // an error comes again
	for _, m := range marked {
		if bytes.HasPrefix(head, []byte(m.mark)) {
			_, _ = in.Discard(len(m.mark))
			e = m.Encoding
			break
		}
	}
	switch {
	case e.order != nil:
		return &utf16Reader{in: in, order: e.order}, e
	case e.table != nil:
		return e.table.NewDecoder().Reader(in), e
	}
	return in, e
}
