package output

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// Bytes is a value. In all formats but tables, it is also the form of a Key.
type Bytes []byte

// inBase64 is the JSON form of bytes that are not valid UTF-8.
type inBase64 struct {
	B64 []byte `json:"b64"`
}

// MarshalJSON encodes b as a string, or as an object with base64 if b is not valid UTF-8.
func (b Bytes) MarshalJSON() ([]byte, error) { return marshal(b.plain()) }

func (b Bytes) plain() any {
	if utf8.Valid(b) {
		return string(b)
	}
	return inBase64{b}
}

// UnmarshalJSON decodes the output of MarshalJSON.
func (b *Bytes) UnmarshalJSON(text []byte) error {
	var s string
	if err := json.Unmarshal(text, &s); err == nil {
		*b = Bytes(s)
		return nil
	}
	var o struct {
		B64 *[]byte `json:"b64"`
	}
	if err := json.Unmarshal(text, &o); err != nil || o.B64 == nil {
		return fmt.Errorf(`a key or value must be a string, or {"b64":"..."} with base64; got %.40s`, text)
	}
	*b = *o.B64
	return nil
}

// Field is a named value. Value is nil or a Key, Bytes, Readable, Size, string, bool, integer, float64,
// kv.Timestamp, time.Duration, *time.Duration (nil if unknown), time.Time, Record, []Record,
// []string or []Bytes.
type Field struct {
	Name  string
	Value any
}

// Record is one result, as an ordered list of fields.
type Record []Field

// MarshalJSON encodes r as an object, preserving the order of the fields.
func (r Record) MarshalJSON() ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	b.WriteByte('{')
	for i, f := range r {
		if i > 0 {
			b.WriteByte(',')
		}
		name, value := f.plain()
		if v, ok := value.(Bytes); ok {
			value = v.plain() // the encoder would parse the output of MarshalJSON again
		}
		b.Write(strconv.AppendQuote(b.AvailableBuffer(), name))
		b.WriteByte(':')
		if err := e.Encode(value); err != nil {
			return nil, err
		}
		b.Truncate(b.Len() - 1) // the encoder's line feed
	}
	b.WriteByte('}')
	return b.Bytes(), nil
}

// marshal is like json.Marshal, but does not escape HTML characters.
func marshal(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(b.Bytes(), []byte{'\n'}), nil
}

// plain returns a field's name and value in machine-readable form. Durations become milliseconds,
// and timestamps become strings because they overflow JSON numbers.
func (f Field) plain() (string, any) {
	switch v := f.Value.(type) {
	case time.Duration:
		return f.Name + "_ms", float64(v) / float64(time.Millisecond)
	case *time.Duration:
		if v == nil {
			return f.Name + "_ms", nil
		}
		return Field{f.Name, *v}.plain()
	case kv.Timestamp:
		return f.Name, strconv.FormatUint(uint64(v), 10)
	case time.Time:
		return f.Name, v.UTC().Format(time.RFC3339Nano)
	case []Record:
		if v == nil {
			return f.Name, []Record{}
		}
	case []string:
		if v == nil {
			return f.Name, []string{}
		}
	case []Bytes:
		if v == nil {
			return f.Name, []Bytes{}
		}
	}
	return f.Name, forScripts(f.Value)
}

// flat returns the record with nested records flattened into fields named outer.inner.
func (r Record) flat() Record {
	out := make(Record, 0, len(r))
	for _, f := range r {
		if inner, ok := f.Value.(Record); ok {
			for _, g := range inner.flat() {
				out = append(out, Field{f.Name + "." + g.Name, g.Value})
			}
			continue
		}
		out = append(out, f)
	}
	return out
}

// text formats a value as one line that is safe for a terminal. If data is set, it uses the
// machine-readable form.
func text(value any, data bool) string {
	if data {
		value = forScripts(value)
	}
	switch v := value.(type) {
	case nil:
		return ""
	case Key:
		return literal.FormatKey(v)
	case Readable:
		return printable(v.Text)
	case Bytes:
		return literal.Format(v)
	case string:
		return printable(v)
	case kv.Timestamp:
		if data {
			return strconv.FormatUint(uint64(v), 10)
		}
		return v.String()
	case time.Duration:
		if data {
			return strconv.FormatFloat(float64(v)/float64(time.Millisecond), 'f', -1, 64)
		}
		return roundDuration(v).String()
	case *time.Duration:
		if v == nil {
			return ""
		}
		return text(*v, data)
	case time.Time:
		return v.UTC().Format(time.RFC3339Nano)
	case float64:
		if data {
			return strconv.FormatFloat(v, 'f', -1, 64)
		}
		return strconv.FormatFloat(v, 'f', 1, 64)
	case []string:
		return printable(strings.Join(v, "; "))
	case []Bytes:
		parts := make([]string, len(v))
		for i, b := range v {
			parts[i] = literal.Format(b)
		}
		return strings.Join(parts, ",")
	case []Record:
		parts := make([]string, len(v))
		for i, r := range v {
			parts[i] = r.short(data)
		}
		return strings.Join(parts, " ")
	}
	return fmt.Sprint(value)
}

// short formats a record as one word, such as 1=voter.
func (r Record) short(data bool) string {
	parts := make([]string, len(r))
	for i, f := range r.flat() {
		parts[i] = text(f.Value, data)
	}
	return strings.Join(parts, "=")
}

// printable replaces unprintable characters with spaces.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if strconv.IsPrint(r) {
			return r
		}
		return ' '
	}, s)
}

// roundDuration rounds d to three or four significant digits.
func roundDuration(d time.Duration) time.Duration {
	unit := time.Nanosecond
	for d/unit >= 10_000 {
		unit *= 10
	}
	return d.Round(unit)
}
