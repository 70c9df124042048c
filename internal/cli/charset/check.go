package charset

import (
	"bytes"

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

// Transform implements transform.Transformer. It copies valid text from src to dst, and fails at
// the first invalid character.
func (c *checker) Transform(dst, src []byte, atEOF bool) (int, int, error) {
	n, _, err := encoding.UTF8Validator.Transform(dst, src, atEOF)
	// NUL is valid in every encoding, but shows that the input is binary, or UTF-16 without a mark.
	if at := bytes.IndexByte(src[:n], 0); at >= 0 {
		n, err = at, encoding.ErrInvalidUTF8
	}
	if c.encoding.table != nil {
		if at := bytes.Index(src[:n], []byte("\ufffd")); at >= 0 {
			n, err = at, encoding.ErrInvalidUTF8
		}
	}
	c.pass(src[:n])
	if err == encoding.ErrInvalidUTF8 {
		err = c.invalidTextError(src[n])
	}
	return n, n, err
}

func (c *checker) pass(text []byte) {
	for _, b := range text {
		switch {
		case b == '\r', b == '\n' && !c.afterCR:
			c.lines = c.lines + 1
			c.offset = 0
		case b != '\n':
			c.offset++
		}
		c.afterCR = b == '\r'
	}
}

func (c *checker) invalidTextError(first byte) error {
	const notText = "if the file is a workbook or an archive, save the sheet as CSV or extract it"
	switch {
	case first == 0:
		return kv.Errorf(kv.Invalid, "line %d: the character at offset %d of the line is NUL, which is not text: for UTF-16 without a byte order mark, pass --encoding utf-16le or utf-16be; %s",
			c.lines+1, c.offset, notText)
	case c.encoding.table != nil:
		return kv.Errorf(kv.Invalid, "line %d: the character at offset %d of the line is not valid %s, or is the replacement character U+FFFD: the file is damaged or has a different encoding",
			c.lines+1, c.offset, c.encoding.name)
	}
	return kv.Errorf(kv.Invalid, "line %d: the byte 0x%02x at offset %d of the line is not valid UTF-8: pass the file's encoding, as in --encoding windows-1252; %s",
		c.lines+1, first, c.offset, notText)
}
