package transfer

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
)

// Objects is pairs as Lines has them, however they are spread over lines: in arrays, or one after the other.
func Objects(in *bufio.Reader, prefix []byte) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		s := objectSplitter{in: in, line: 1}
		for {
			err := s.seek()
			if err == io.EOF {
				return
			}
			line := s.line
			var item Item
			if err == nil {
				err = s.read()
			}
			if err == nil {
				item, err = parseLine(s.object, prefix)
			}
			if !yield(item, inLine(line, err)) || err != nil {
				return
			}
		}
	}
}

// objectSplitter finds where objects of JSON begin and end. A json.Decoder would know no lines, and hold an object of any length.
type objectSplitter struct {
	in      *bufio.Reader
	line    int
	inArray bool
	object  []byte
}

var errCutOff = errors.New("the file ends within an array or an object: it is not complete")

// seek reads up to and with the brace that opens an object.
func (s *objectSplitter) seek() error {
	for {
		switch b, err := s.readByte(); {
		case err == io.EOF && s.inArray:
			return errCutOff
		case err != nil || b == '{':
			return err
		case b == '[' && !s.inArray, b == ']' && s.inArray:
			s.inArray = !s.inArray
		case strings.IndexByte(" \t\r\n", b) < 0 && (b != ',' || !s.inArray):
			rest, _ := s.in.Peek(min(s.in.Buffered(), 20))
			return fmt.Errorf(`%q stands where an object should, {"key": ..., "value": ...}`, append([]byte{b}, rest...))
		}
	}
}

// read reads the rest of an object.
func (s *objectSplitter) read() error {
	s.object = append(s.object[:0], '{')
	inString, escaped := false, false
	for depth := 1; depth > 0; {
		b, err := s.readByte()
		switch {
		case err == io.EOF:
			return errCutOff
		case err != nil:
			return err
		case len(s.object) == LineBytesMax:
			return errLongLine
		case escaped:
			escaped = false
		case b == '"':
			inString = !inString
		case inString:
			escaped = b == '\\'
		case b == '{':
			depth++
		case b == '}':
			depth--
		}
		s.object = append(s.object, b)
	}
	return nil
}

func (s *objectSplitter) readByte() (byte, error) {
	b, err := s.in.ReadByte()
	if b == '\n' {
		s.line++
	}
	return b, err
}
