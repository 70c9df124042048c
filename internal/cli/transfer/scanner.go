package transfer

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"

	"github.com/kvd-db/kvd/kv"
)

// newTokens returns a decoder that refuses half of a surrogate pair, which encoding/json would silently
// replace. It accepts repeated names, because a map or a stored value may have them.
func newTokens(in io.Reader) *jsontext.Decoder {
	return jsontext.NewDecoder(in, jsontext.AllowDuplicateNames(true))
}

// eachElement reads the array or object that comes next. It calls read until its end, and read must
// consume one element, or one name with its value.
func eachElement(tokens *jsontext.Decoder, read func() error) error {
	_, err := tokens.ReadToken()
	for err == nil && tokens.PeekKind() != ']' && tokens.PeekKind() != '}' {
		err = read()
	}
	if err == nil {
		_, err = tokens.ReadToken()
	}
	return err
}

// eachMember reads the object that comes next. It calls read with each name, to consume the value.
func eachMember(tokens *jsontext.Decoder, read func(name string) error) error {
	if err := expectObject(tokens); err != nil {
		return err
	}
	return eachElement(tokens, func() error {
		name, err := tokens.ReadToken()
		if err != nil {
			return err
		}
		return read(name.String())
	})
}

// expectObject fails unless an object comes next. It returns io.EOF at the end of the input.
func expectObject(tokens *jsontext.Decoder) error {
	if tokens.PeekKind() == '{' {
		return nil
	}
	value, err := tokens.ReadValue()
	if err != nil {
		return err
	}
	return fmt.Errorf("found %.20q where an object was expected", []byte(value))
}

// appendName appends the name of a member, and its colon.
func appendName(text []byte, name string) []byte {
	text, _ = jsontext.AppendQuote(text, name) // fails only for invalid UTF-8, which the decoder refuses
	return append(text, ':')
}

// visitor receives an object with the number of its first line. The text is valid only during the call.
type visitor func(object []byte, line int) error

// scanner splits JSON of any size into objects. To its decoder, it adds line numbers and a limit on the
// size of one value, by observing what the decoder reads.
type scanner struct {
	tokens   *jsontext.Decoder
	in       io.Reader
	read     int64 // bytes that the decoder has read from in
	lastLine int   // the line in which those end
}

func newScanner(in io.Reader, firstLine int) *scanner {
	s := &scanner{in: in, lastLine: firstLine}
	s.tokens = newTokens(s)
	return s
}

// readAheadBytes bounds the unread text in which scanner.line must count.
const readAheadBytes = 4 << 10

// Read implements io.Reader for the decoder, which reads only when its current value is incomplete.
func (s *scanner) Read(b []byte) (int, error) {
	if s.read-s.tokens.InputOffset() > LineBytesMax {
		return 0, errLongObject
	}
	n, err := s.in.Read(b[:min(len(b), readAheadBytes)])
	s.read += int64(n)
	s.lastLine += lineBreaks(b[:n])
	return n, err
}

func lineBreaks(text []byte) int { return bytes.Count(text, []byte("\n")) }

// line returns the line in which the last token or value ended.
func (s *scanner) line() int { return s.lastLine - lineBreaks(s.tokens.UnreadBuffer()) }

var (
	errCutOff     = errors.New("the file is truncated: it ends within an array or an object")
	errLongObject = fmt.Errorf("%w: if it is a map whose field names are the keys, pass --dialect map; if it has an array of records, pass --records with the name of that", errLongLine)
)

// each calls read for every object of the input, also in arrays, and read must consume it. each adds
// the line to any error.
func (s *scanner) each(read func() error) error {
	for {
		var err error
		if s.tokens.PeekKind() == '[' {
			err = eachElement(s.tokens, read)
		} else {
			err = read()
		}
		if err == io.EOF { // within a value, the decoder reports io.ErrUnexpectedEOF
			return nil
		}
		if err != nil {
			return s.locate(err)
		}
	}
}

// locate replaces the decoder's wording and byte offset with a line number.
func (s *scanner) locate(err error) error {
	if failure, ok := errors.AsType[*kv.Error](err); ok {
		return failure
	}
	if errors.Is(err, errLongObject) {
		return inLine(s.line(), errLongObject)
	}
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok {
		return inLine(s.line(), err)
	}
	unread := s.tokens.UnreadBuffer()
	valid := min(max(syntax.ByteOffset-s.tokens.InputOffset(), 0), int64(len(unread)))
	line := s.line() + lineBreaks(unread[:valid])
	if syntax.Err == io.ErrUnexpectedEOF {
		return inLine(line, errCutOff)
	}
	return inLine(line, syntax.Err)
}

// atEnd reports whether only white space remains.
func (s *scanner) atEnd() bool {
	if s.tokens.PeekKind() != jsontext.KindInvalid {
		return false
	}
	_, err := s.tokens.ReadToken() // the next read repeats any error
	return err == io.EOF
}

// whole passes the next object to visit.
func (s *scanner) whole(visit visitor) error {
	if err := expectObject(s.tokens); err != nil {
		return err
	}
	object, err := s.tokens.ReadValue()
	if err != nil {
		return err
	}
	return visit(object, s.line()-lineBreaks(object))
}

// members passes each member of the next object to visit, as an object of its own.
func (s *scanner) members(visit visitor) error {
	return eachMember(s.tokens, func(name string) error {
		line := s.line()
		value, err := s.tokens.ReadValue()
		if err != nil {
			return err
		}
		object := append(append(appendName([]byte("{"), name), value...), '}')
		if s.tokens.PeekKind() == jsontext.KindInvalid { // a number at the end of the input may lack digits
			_, err := s.tokens.ReadToken()
			return err
		}
		return visit(object, line)
	})
}

// envelope reads the next object, of which some arrays may be too large for memory. It calls consume
// at the value of each member, with the text that precedes the member. consume may read the value and
// return a substitute, or return nil to keep it. The result has each member on its original line.
func (s *scanner) envelope(
	consume func(name string, head []byte) ([]byte, error),
) (object []byte, line int, err error) {
	if err := expectObject(s.tokens); err != nil {
		return nil, 0, err
	}
	unread := s.tokens.UnreadBuffer()
	line = s.line() + lineBreaks(unread[:bytes.IndexByte(unread, '{')])
	object = []byte("{")
	reached := line
	err = eachMember(s.tokens, func(name string) error {
		breaks := s.line() - reached
		reached += breaks
		value, err := consume(name, object)
		if value != nil {
			reached = s.line()
		} else if err == nil {
			value, err = s.tokens.ReadValue()
			reached += lineBreaks(value)
		}
		if len(object) > len("{") {
			object = append(object, ',')
		}
		object = append(object, bytes.Repeat([]byte("\n"), breaks)...)
		object = append(appendName(object, name), value...)
		if err == nil && len(object) > LineBytesMax {
			return errLongObject
		}
		return err
	})
	return append(object, '}'), line, err
}

// stream passes the objects of the next array to visit, and returns an empty array as its substitute.
func (s *scanner) stream(visit visitor) ([]byte, error) {
	return []byte("[]"), eachElement(s.tokens, func() error { return s.whole(visit) })
}
