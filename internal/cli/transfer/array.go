package transfer

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"strings"
)

// Objects calls JSONOptions.Objects with the default options.
func Objects(in *bufio.Reader, prefix []byte) iter.Seq2[Item, error] {
	return JSONOptions{}.Objects(in, prefix)
}

// Objects returns the same kind of pairs as Lines, but ignores line breaks. The objects may be in
// arrays, follow one another, or be in the "kvs" field of an etcd response. A single object
// without a field named key or value is read as a map, unless it may be a wrapper of records.
func (o JSONOptions) Objects(in *bufio.Reader, prefix []byte) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		d, s := o.newDecoder(prefix), objectSplitter{in: in, line: 1}
		switch {
		case o.Dialect == DialectMap:
			d.items((&memberSplitter{objectSplitter: s}).next, yield)
			return
		case o.Records != "":
			d.items(newWrapperSplitter(in, o.Records, d.checkWrapper).next, yield)
			return
		}
		object, line, err := s.next()
		var f fields
		if err == nil && o.Dialect == "" && !s.inArray && s.atEnd() && json.Unmarshal(object, &f) == nil && (o.KeyField != "" || f.isMap()) {
			if err = o.checkSingle(f); err == nil && o.KeyField == "" {
				d.note("the file is one object, so its field names are the keys (--key-field reads it as a record)")
				d.Dialect = DialectMap
				d.items(membersOf(object, line).next, yield)
				return
			}
		}
		first := true
		d.items(func() ([]byte, int, error) {
			if first {
				first = false
				return object, line, err
			}
			return s.next()
		}, yield)
	}
}

// atEnd skips white space, and reports whether the input ends there.
func (s *objectSplitter) atEnd() bool {
	for {
		b, err := s.in.Peek(1) // the next read repeats any error
		if err != nil || strings.IndexByte(" \t\r\n", b[0]) < 0 {
			return err == io.EOF
		}
		_, _ = s.readByte()
	}
}

// objectSplitter splits input into JSON objects. Unlike json.Decoder, it tracks line numbers and
// limits the size of an object.
type objectSplitter struct {
	in      *bufio.Reader
	line    int
	inArray bool
	object  []byte
	// response holds the part of an etcd response that precedes its keys, while the keys are being
	// read. The keys are returned one by one, followed by the response with an empty field in their
	// place.
	response []byte
}

var errCutOff = errors.New("the file is truncated: it ends within an array or an object")

// next returns the next object and its first line number. The object is valid until the next call.
func (s *objectSplitter) next() (object []byte, line int, err error) {
	for complete := false; !complete && err == nil; {
		err = s.seek()
		if line = s.line; err == nil {
			complete, err = s.read()
		}
	}
	return s.object, line, err
}

// seek reads through the brace that opens the next object, or through the bracket that ends the
// keys of an etcd response. It leaves the start of that object in s.object.
func (s *objectSplitter) seek() error {
	s.object = append(s.object[:0], '{')
	for {
		switch b, err := s.readByte(); {
		case err == io.EOF && s.inArray:
			return errCutOff
		case err != nil || b == '{':
			return err
		case b == ']' && s.response != nil:
			s.object, s.response, s.inArray = s.response, nil, false
			return nil
		case b == '[' && !s.inArray, b == ']' && s.inArray:
			s.inArray = !s.inArray
		case strings.IndexByte(" \t\r\n", b) < 0 && (b != ',' || !s.inArray):
			rest, _ := s.in.Peek(min(s.in.Buffered(), 20))
			return fmt.Errorf(`found %q where an object of the form {"key": ..., "value": ...} was expected`, append([]byte{b}, rest...))
		}
	}
}

// read reads the rest of an object. It stops early at the start of the keys in an etcd response.
func (s *objectSplitter) read() (complete bool, err error) {
	var text stringTracker
	for depth := 1; depth > 0; {
		b, err := s.readByte()
		switch {
		case err == io.EOF:
			return false, errCutOff
		case err != nil:
			return false, err
		case len(s.object) >= LineBytesMax:
			return false, fmt.Errorf("%w: if it is a map whose field names are the keys, pass --dialect map; if it has an array of records, pass --records with the name of that", errLongLine)
		case text.contains(b):
		case b == '[' && depth == 1 && !s.inArray && s.enterResponse():
			return false, nil
		case b == '{':
			depth++
		case b == '}':
			depth--
		}
		s.object = append(s.object, b)
	}
	return true, nil
}

var beforeKeys = regexp.MustCompile(`"kvs"\s*:\s*$`)

// responseHeadMax is far larger than the header of an etcd response. It keeps enterResponse from
// rescanning a long object for each of its arrays.
const responseHeadMax = 1024

// enterResponse reports whether the array that was just opened holds the keys of an etcd response,
// and if so saves the response's head.
func (s *objectSplitter) enterResponse() bool {
	if len(s.object) > responseHeadMax || !beforeKeys.Match(s.object) {
		return false
	}
	head := beforeKeys.ReplaceAll(s.object, []byte(`"":0`))
	var f fields
	if json.Unmarshal(append(head, '}'), &f) != nil || !f.isEtcdResponse() {
		return false
	}
	s.response, s.inArray = head, true
	return true
}

func (s *objectSplitter) readByte() (byte, error) {
	b, err := s.in.ReadByte()
	if b == '\n' {
		s.line++
	}
	return b, err
}
