package charset

import (
	"bytes"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/transform"

	"github.com/kvd-db/kvd/kv"
)

// checker passes decoded text through and fails at the first invalid character.
type checker struct {
	transform.NopResetter
	encoding Encoding // the source encoding
	lines    int      // number of completed lines
	offset   int      // UTF-8 bytes in the current line
	afterCR  bool
}

// headBytes is how many leading bytes are inspected to detect files that are not UTF-8 text.
const headBytes = 64

// Transform implements transform.Transformer. It copies valid text from src to dst, and fails at
// the first invalid character.
func (c *checker) Transform(dst, src []byte, atEOF bool) (int, int, error) {
	if c.lines == 0 && c.offset == 0 && c.encoding.name == "" {
		if len(src) < headBytes && !atEOF && !bytes.Contains(src, []byte("}\n")) { // do not delay a complete JSON line
			return 0, 0, transform.ErrShortSrc
		}
		if why := describeNonText(src[:min(len(src), headBytes)]); why != "" {
			return 0, 0, kv.Errorf(kv.Invalid, "line 1, offset 0: %s", why)
		}
	}
	n, _, err := encoding.UTF8Validator.Transform(dst, src, atEOF)
	if c.encoding.table != nil {
		if at := bytes.Index(src[:n], []byte("\ufffd")); at >= 0 {
			n, err = at, encoding.ErrInvalidUTF8
		}
	}
	c.pass(src[:n])
	if err == encoding.ErrInvalidUTF8 {
		err = c.invalidTextError(src, n)
	}
	return n, n, err
}

func (c *checker) pass(text []byte) {
	for _, b := range text {
		switch {
		case b == '\r', b == '\n' && !c.afterCR:
			c.lines, c.offset = c.lines+1, 0
		case b != '\n':
			c.offset++
		}
		c.afterCR = b == '\r'
	}
}

func (c *checker) invalidTextError(text []byte, at int) error {
	if !c.encoding.isUTF8() {
		return kv.Errorf(kv.Invalid, "line %d: the character at offset %d of the line is not valid %s: the file is damaged or has a different encoding",
			c.lines+1, c.offset, c.encoding.name)
	}
	name := guessEncoding(text[max(0, at-c.offset):])
	return kv.Errorf(kv.Invalid, "line %d: the byte 0x%02x at offset %d of the line is not valid UTF-8; the encoding is likely %s: if so, pass --encoding %s",
		c.lines+1, text[at], c.offset, name, strings.Fields(name)[0])
}

// describeNonText returns an explanation if head starts a file that is not UTF-8 text, even though
// these bytes may be valid UTF-8. Otherwise it returns "".
func describeNonText(head []byte) string {
	switch {
	case bytes.HasPrefix(head, []byte("PK\x03\x04")), bytes.HasPrefix(head, []byte("\xd0\xcf\x11\xe0")):
		return "the file is a workbook or an archive, not text: save the sheet as CSV"
	case bytes.HasPrefix(head, []byte("\x1f\x8b")):
		return "the file is compressed with gzip: unpack it first"
	}
	var zeros [2]int // counts at even and odd offsets
	for i, b := range head {
		if b == 0 {
			zeros[i%2]++
		}
	}
	for i, name := range []string{"utf-16be", "utf-16le"} {
		if zeros[i] >= 2 && zeros[i] > len(head)/16 && zeros[i] >= zeros[1-i] {
			return "many bytes are zero; the encoding is likely UTF-16 without a byte order mark: if so, pass --encoding " + name
		}
	}
	return ""
}

// guessEncoding returns the most plausible encoding of text. The first word of the result is a name
// that Named accepts.
func guessEncoding(text []byte) string {
	high, inRuns := 0, 0
	for i, b := range text {
		if b >= utf8.RuneSelf {
			high++
			if i >= 2 && text[i-1] >= utf8.RuneSelf && text[i-2] >= utf8.RuneSelf {
				inRuns++
			}
		}
	}
	const western = "windows-1252 (Latin-1)"
	if inRuns*8 < high { // accented letters are isolated; other scripts form runs
		return western
	}
	russian := &unicode.RangeTable{R16: []unicode.Range16{{Lo: 'А', Hi: 'я', Stride: 1}}}
	kana := &unicode.RangeTable{R16: []unicode.Range16{{Lo: 0x3000, Hi: 0x30ff, Stride: 1}}} // excludes half-width kana, which match most bytes
	for _, c := range []struct {
		name    string
		scripts []*unicode.RangeTable
	}{
		{"windows-1251", []*unicode.RangeTable{russian}},
		{"shift_jis", []*unicode.RangeTable{kana, unicode.Han}},
		{"euc-kr", []*unicode.RangeTable{unicode.Hangul}},
		{"gbk", []*unicode.RangeTable{unicode.Han}},
	} {
		if mostlyIn(text, c.name, c.scripts) {
			return c.name
		}
	}
	return western
}

// mostlyIn reports whether at least 90% of the non-ASCII characters belong to scripts when text is
// decoded with the named encoding.
func mostlyIn(text []byte, name string, scripts []*unicode.RangeTable) bool {
	e, err := Named(name)
	if err != nil {
		return false
	}
	decoded, _ := e.table.NewDecoder().Bytes(text) // the decoder substitutes instead of failing
	all, in := 0, 0
	for _, r := range string(decoded) {
		if r >= utf8.RuneSelf {
			all++
		}
		if unicode.In(r, scripts...) {
			in++
		}
	}
	return in*10 >= all*9
}
