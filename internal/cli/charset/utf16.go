package charset

import (
	"bufio"
	"encoding/binary"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

// utf16Reader converts UTF-16 to UTF-8. It converts invalid input to invalid UTF-8, which checker
// then detects. A library decoder would substitute U+FFFD, which valid text may also contain.
type utf16Reader struct {
	in    *bufio.Reader
	order binary.ByteOrder
	text  []byte // decoded but not yet read
}

// Read implements io.Reader.
func (u *utf16Reader) Read(to []byte) (int, error) {
	if len(u.text) == 0 {
		u.text = u.text[:0:cap(u.text)]
		if err := u.decode(); err != nil {
			return 0, err
		}
	}
	n := copy(to, u.text)
	u.text = u.text[n:]
	return n, nil
}

// decode blocks for one character and then also decodes the input that is already buffered.
func (u *utf16Reader) decode() error {
	var b [2]byte
	for first := true; first || u.in.Buffered() >= 2*len(b); first = false {
		switch _, err := io.ReadFull(u.in, b[:]); {
		case err == io.ErrUnexpectedEOF:
			u.text = append(u.text, 0xff) // truncated code unit
			return nil
		case err != nil:
			return err
		}
		r := rune(u.order.Uint16(b[:]))
		if !utf16.IsSurrogate(r) {
			u.text = utf8.AppendRune(u.text, r)
			continue
		}
		second, _ := u.in.Peek(len(b))
		if len(second) == len(b) {
			if pair := utf16.DecodeRune(r, rune(u.order.Uint16(second))); pair != utf8.RuneError {
				_, _ = u.in.Discard(len(b))
				u.text = utf8.AppendRune(u.text, pair)
				continue
			}
		}
		u.text = append(u.text, 0xe0|byte(r>>12), 0x80|byte(r>>6)&0x3f, 0x80|byte(r)&0x3f)
	}
	return nil
}
