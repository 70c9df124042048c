package httpapi

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/kvd-db/kvd/internal/units"
	"github.com/kvd-db/kvd/kv"
)

// The JSON form of a message differs from protobuf's own, which has all bytes in base64. A field of
// bytes is text under its own name, or base64 under its name with this suffix.
const base64Suffix = "_base64"

const durationName protoreflect.FullName = "google.protobuf.Duration"

// decoder sets the fields of one message.
type decoder struct {
	message protoreflect.Message
	given   map[protoreflect.Name]bool // the fields and oneofs that have been set; false for a null
}

func newDecoder(m protoreflect.Message) decoder {
	return decoder{m, map[protoreflect.Name]bool{}}
}

// decodeNested decodes the message m in the field f.
func decodeNested(in *jsonBody, f protoreflect.FieldDescriptor, m protoreflect.Message, first json.Token) error {
	d := newDecoder(m)
	if err := d.decodeObject(in, first); err != nil {
		return err
	}
	if err := d.checkBlanks(f.Name() == "delete_range" || f.Name() == "append"); err != nil {
		return invalid("in %s, near byte %d: %v", f.Name(), in.InputOffset(), kv.AsError(err).Quote())
	}
	return nil
}

// isText reports whether a field's value can be written as one string.
func isText(f protoreflect.FieldDescriptor) bool {
	return !f.IsList() && (f.Message() == nil || f.Message().FullName() == durationName)
}

// find returns the field with a name, and whether the name says that the value is in base64.
func (d decoder) find(name string) (protoreflect.FieldDescriptor, bool, error) {
	fields := d.message.Descriptor().Fields()
	plain, encoded := strings.CutSuffix(name, base64Suffix)
	if f := fields.ByName(protoreflect.Name(plain)); f != nil && (!encoded || f.Kind() == protoreflect.BytesKind) {
		return f, encoded, nil
	}
	names := make([]string, fields.Len())
	for i := range names {
		names[i] = string(fields.Get(i).Name())
	}
	return nil, false, invalid("%.64q is not a field of %s, which has [%s]", name,
		d.message.Descriptor().Name(), strings.Join(names, ", "))
}

// claim records that a field is about to be set.
func (d decoder) claim(f protoreflect.FieldDescriptor) error {
	if d.given[f.Name()] {
		return invalid("%s is given twice", f.Name())
	}
	d.given[f.Name()] = true
	if o := f.ContainingOneof(); o != nil {
		if other := d.message.WhichOneof(o); other != nil {
			return invalid("%s and %s exclude each other: give only one", other.Name(), f.Name())
		}
	}
	return nil
}

// setText sets a field from a parameter of the path or the query.
func (d decoder) setText(name, text string) error {
	f, encoded, err := d.find(name)
	switch {
	case err != nil:
		return err
	case !isText(f):
		return invalid("%s cannot be given in the URL", name)
	case f.Kind() == protoreflect.BoolKind && text == "": // as in ?reverse
		text = "true"
	}
	return d.set(f, encoded, text)
}

func (d decoder) set(f protoreflect.FieldDescriptor, encoded bool, text string) error {
	if err := d.claim(f); err != nil {
		return err
	}
	value, want := parse(f, encoded, text)
	if want != "" {
		return invalid("%s must be %s, got %.64q", f.Name(), want, text)
	}
	d.message.Set(f, protoreflect.ValueOf(value))
	return nil
}

// parse converts text to the value of a field. If it cannot, it describes the text that it wants.
func parse(f protoreflect.FieldDescriptor, encoded bool, text string) (value any, want string) {
	var err error
	switch f.Kind() {
	case protoreflect.StringKind:
		if !utf8.ValidString(text) {
			return nil, "valid UTF-8"
		}
		return text, ""
	case protoreflect.BytesKind:
		if !encoded {
			return []byte(text), ""
		}
		value, err = base64.StdEncoding.DecodeString(text)
		want = "base64 with padding"
	case protoreflect.BoolKind:
		value, err = strconv.ParseBool(text)
		want = "true or false"
	case protoreflect.Int64Kind:
		value, err = strconv.ParseInt(text, 10, 64)
		// kvcli prints hexadecimal IDs.
		if err != nil && (f.Name() == "lease" || f.FullName() == "kvd.api.v1.LeaseRequest.id") {
			value, err = strconv.ParseInt(strings.TrimPrefix(text, "0x"), 16, 64)
		}
		want = "a 64-bit integer"
	case protoreflect.Uint64Kind:
		value, err = parseTimestamp(text)
		want = "an unsigned 64-bit integer"
	case protoreflect.Uint32Kind:
		var n uint64
		n, err = strconv.ParseUint(text, 10, 32)
		value, want = uint32(n), "an unsigned 32-bit integer"
	default:
		var d time.Duration
		d, err = units.ParseDuration(text)
		value, want = durationpb.New(d).ProtoReflect(), "a duration such as 500ms, 10s, 1h30m or 7d"
	}
	if err != nil {
		return nil, want
	}
	return value, ""
}

// parseTimestamp parses a decimal number, or the form NUMBER@TIME that Go and kvcli print.
func parseTimestamp(text string) (uint64, error) {
	digits, _, dated := strings.Cut(text, "@")
	n, err := strconv.ParseUint(digits, 10, 64)
	if dated && kv.Timestamp(n).String() != text {
		return 0, strconv.ErrSyntax
	}
	return n, err
}

// jsonBody is a JSON document that is being decoded.
type jsonBody struct {
	*json.Decoder
	elements int // of all lists so far
}

// decodeBody sets fields from a JSON object.
func (d decoder) decodeBody(body []byte) error {
	if !utf8.Valid(body) || hasLoneSurrogate(body) { // encoding/json would replace them silently
		return invalid("the body is not valid Unicode: send binary keys and values as key_base64 and value_base64")
	}
	in := &jsonBody{Decoder: json.NewDecoder(bytes.NewReader(body))}
	in.UseNumber()
	first, err := in.next()
	if err == nil {
		err = d.decodeObject(in, first)
	}
	if _, end := in.Token(); err == nil && end != io.EOF {
		return invalid("the body must be one JSON object, but more follows")
	}
	return err
}

func (in *jsonBody) next() (json.Token, error) {
	t, err := in.Token()
	if err != nil {
		return nil, invalid("the body is not valid JSON near byte %d: %v", in.InputOffset(), err)
	}
	return t, nil
}

// decodeObject decodes the object that starts with the token first. No message contains itself, so
// the depth of the recursion is bounded.
func (d decoder) decodeObject(in *jsonBody, first json.Token) error {
	if first != json.Delim('{') {
		return invalid("%s must be a JSON object, near byte %d", d.message.Descriptor().Name(), in.InputOffset())
	}
	for {
		t, err := in.next()
		name, isName := t.(string)
		if !isName { // the end of the object, or an error
			return err
		}
		f, encoded, err := d.find(name)
		if err == nil {
			t, err = in.next()
		}
		if err == nil && t != nil {
			err = d.decodeValue(in, f, encoded, t)
		} else if err == nil && !d.given[f.Name()] { // null leaves the field unset
			d.given[f.Name()] = false
		}
		if err != nil {
			return err
		}
	}
}

func (d decoder) decodeValue(in *jsonBody, f protoreflect.FieldDescriptor, encoded bool, first json.Token) error {
	if isText(f) {
		kind := f.Kind()
		switch t := first.(type) {
		case string:
			return d.set(f, encoded, t)
		case bool:
			if kind == protoreflect.BoolKind {
				return d.set(f, false, strconv.FormatBool(t))
			}
		case json.Number:
			// A larger number has probably been rounded by the client's JSON library.
			if n, err := t.Int64(); err == nil && n > -1<<53 && n < 1<<53 &&
				kind != protoreflect.BytesKind && kind != protoreflect.StringKind {
				return d.set(f, false, t.String())
			}
		}
		return invalid("%s has the wrong JSON type, near byte %d: keys, values, durations and integers from 2^53 on are strings", f.Name(), in.InputOffset())
	}
	if err := d.claim(f); err != nil {
		return err
	}
	if !f.IsList() {
		return decodeNested(in, f, d.message.Mutable(f).Message(), first)
	}
	if first != json.Delim('[') {
		return invalid("%s must be a JSON array, near byte %d", f.Name(), in.InputOffset())
	}
	for list := d.message.Mutable(f).List(); ; {
		t, err := in.next()
		if err != nil || t == json.Delim(']') {
			return err
		}
		in.elements++
		if in.elements > kv.CommitKeysMax {
			return kv.LimitError("keys and ranges of one request", kv.CommitKeysMax,
				int64(in.elements), "read and write less in one transaction")
		}
		if err := decodeNested(in, f, list.AppendMutable().Message(), t); err != nil {
			return err
		}
	}
}

// hasLoneSurrogate reports whether a JSON text escapes half of a UTF-16 surrogate pair.
func hasLoneSurrogate(text []byte) bool {
	escaped := func() rune { // the code unit that is escaped at the start of text, or 0
		if len(text) < 6 || text[0] != '\\' || text[1] != 'u' {
			return 0
		}
		n, _ := strconv.ParseUint(string(text[2:6]), 16, 16) // the JSON decoder reports a malformed escape
		return rune(n)
	}
	for i := bytes.IndexByte(text, '\\'); i >= 0; i = bytes.IndexByte(text, '\\') {
		text = text[i:]
		if first := escaped(); utf16.IsSurrogate(first) {
			text = text[6:]
			if utf16.DecodeRune(first, escaped()) == utf8.RuneError {
				return true
			}
		}
		text = text[min(2, len(text)):]
	}
	return false
}
