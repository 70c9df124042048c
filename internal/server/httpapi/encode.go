package httpapi

import (
	"bufio"
	"encoding/base64"
	"io"
	"slices"
	"strconv"
	"sync"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

var writers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, 16<<10) }}

// encode writes a message as one line of JSON. It never holds the whole text, which can be six
// times the size of the message.
func encode(w io.Writer, m proto.Message) error {
	e := encoder{writers.Get().(*bufio.Writer)}
	e.Reset(w)
	defer writers.Put(e.Writer)
	defer e.Reset(nil)
	e.message(m.ProtoReflect())
	e.raw("\n")
	return e.Flush()
}

// encoder ignores the errors of its writes, because Flush returns the first of them.
type encoder struct{ *bufio.Writer }

func (e encoder) raw(s string) { _, _ = e.WriteString(s) }

// message writes every field, except for those that can be absent and are.
func (e encoder) message(m protoreflect.Message) {
	e.raw("{")
	fields, separator := m.Descriptor().Fields(), `"`
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.HasPresence() && !m.Has(f) {
			continue
		}
		e.raw(separator)
		e.raw(string(f.Name()))
		separator = `,"`
		switch v := m.Get(f); {
		case f.IsList():
			e.raw(`":`)
			e.list(f, v.List())
		case f.Kind() == protoreflect.BytesKind && !utf8.Valid(v.Bytes()):
			e.raw(base64Suffix + `":`)
			e.base64(v.Bytes())
		default:
			e.raw(`":`)
			e.value(f, v)
		}
	}
	e.raw("}")
}

func (e encoder) list(f protoreflect.FieldDescriptor, l protoreflect.List) {
	e.raw("[")
	for i := range l.Len() {
		if i > 0 {
			e.raw(",")
		}
		e.value(f, l.Get(i))
	}
	e.raw("]")
}

func (e encoder) value(f protoreflect.FieldDescriptor, v protoreflect.Value) {
	switch f.Kind() {
	case protoreflect.MessageKind:
		switch m := v.Message().Interface().(type) {
		case *durationpb.Duration:
			e.text([]byte(strconv.FormatFloat(m.AsDuration().Seconds(), 'f', -1, 64) + "s"))
		case *timestamppb.Timestamp:
			e.text([]byte(m.AsTime().Format("2006-01-02T15:04:05.000Z")))
		default:
			e.message(v.Message())
		}
	case protoreflect.BytesKind:
		e.text(v.Bytes())
	case protoreflect.Uint64Kind: // JavaScript's numbers have only 53 bits
		_, _ = e.Write(append(strconv.AppendUint(append(e.AvailableBuffer(), '"'), v.Uint(), 10), '"'))
	case protoreflect.StringKind, protoreflect.Int64Kind:
		e.text([]byte(v.String()))
	default:
		e.raw(v.String())
	}
}

// base64 writes any bytes as a string.
func (e encoder) base64(b []byte) {
	e.raw(`"`)
	for part := range slices.Chunk(b, 3<<8) { // only the last part needs padding
		_, _ = e.Write(base64.StdEncoding.AppendEncode(e.AvailableBuffer(), part))
	}
	e.raw(`"`)
}

// textPartBytes is the size after which text passes its output on. It bounds the copy that an append makes
// when the writer's buffer is nearly full.
const textPartBytes = 512

// text writes valid UTF-8 as a string.
func (e encoder) text(s []byte) {
	out := append(e.AvailableBuffer(), '"')
	for len(s) > 0 {
		n := plainPrefix(s[:min(len(s), textPartBytes)])
		out, s = append(out, s[:n]...), s[n:]
		if len(s) > 0 {
			r, size := utf8.DecodeRune(s)
			out, s = appendRune(out, r), s[size:]
		}
		if len(out) >= textPartBytes {
			_, _ = e.Write(out)
			out = e.AvailableBuffer()
		}
	}
	_, _ = e.Write(append(out, '"'))
}

// plainPrefix returns the number of leading bytes that are ASCII and need no escape.
func plainPrefix(s []byte) int {
	for i, c := range s {
		if c < ' ' || c >= 0x7f || c == '"' || c == '\\' {
			return i
		}
	}
	return len(s)
}

// appendRune appends a character of a string. It escapes all characters that any language takes for
// the end of a line, so that a stream can be split into lines.
func appendRune(out []byte, r rune) []byte {
	const hex = "0123456789abcdef"
	switch {
	case r == '"' || r == '\\':
		return append(out, '\\', byte(r))
	case r == '\n':
		return append(out, `\n`...)
	case r == '\t':
		return append(out, `\t`...)
	case r < ' ' || r >= 0x7f && r <= 0x9f || r == '\u2028' || r == '\u2029':
		return append(out, '\\', 'u', hex[r>>12], hex[r>>8&15], hex[r>>4&15], hex[r&15])
	}
	return utf8.AppendRune(out, r)
}
