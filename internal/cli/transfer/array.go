package transfer

import (
	"bufio"
	"bytes"
	"encoding/json"
	"iter"
	"slices"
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
		d, s := o.newDecoder(prefix), newScanner(in, 1)
		d.items(yield, func(visit visitor) error {
			return s.each(func() error {
				switch {
				case o.Dialect == DialectMap:
					return s.members(visit)
				case o.Records != "":
					return d.scanWrapper(s, visit)
				case s.tokens.StackDepth() > 0:
					return s.whole(visit)
				}
				return d.scanOutermost(s, visit)
			})
		})
	}
}

// responseHeadMax is far larger than the header of an etcd response. It keeps scanOutermost from
// parsing a long object again for each repetition of "kvs".
const responseHeadMax = 1024

// scanOutermost reads an object that is not in an array. If that is an etcd response, visit gets its
// keys one by one, and then the response without them. If it is the file's only object, it may be a map.
func (d *decoder) scanOutermost(s *scanner, visit visitor) error {
	first, streamed := s.tokens.InputOffset() == 0, false
	object, line, err := s.envelope(func(name string, head []byte) ([]byte, error) {
		if name != "kvs" || s.tokens.PeekKind() != '[' || len(head) > responseHeadMax {
			return nil, nil
		}
		if f, err := parseFields(slices.Concat(head, []byte("}"))); err != nil || !f.isEtcdResponse() {
			return nil, nil
		}
		streamed = true
		return s.stream(visit)
	})
	if err != nil {
		return err
	}
	var f fields
	single := first && !streamed && d.Dialect == "" && s.atEnd() && json.Unmarshal(object, &f) == nil
	if !single || d.KeyField == "" && !f.isMap() {
		return visit(object, line)
	}
	if err := d.checkSingle(f); err != nil {
		return inLine(line, err)
	}
	if d.KeyField != "" {
		return visit(object, line)
	}
	d.note("the file is one object, so its field names are the keys (--key-field reads it as a record)")
	d.Dialect = DialectMap
	return newScanner(bytes.NewReader(object), line).members(visit)
}
