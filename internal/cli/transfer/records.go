package transfer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/kvd-db/kvd/internal/cli/output"
)

// This file reads JSON that was not written for a key-value store: records with a key field, and
// plain maps.

// valueOf returns the bytes to store for a JSON value. A string stands for its text, and an object
// whose only field is "b64" for binary data. Any other value is stored as JSON without white space,
// with the digits of its numbers and the order of its fields unchanged.
func valueOf(text json.RawMessage) ([]byte, error) {
	if b, ok := plainString(text); ok {
		return b, nil
	}
	var f fields
	if text[0] == '"' || text[0] == '{' && json.Unmarshal(text, &f) == nil && len(f) == 1 && f["b64"] != nil {
		var b output.Bytes
		err := json.Unmarshal(text, &b)
		return b, err
	}
	var b bytes.Buffer
	err := json.Compact(&b, text)
	return b.Bytes(), err
}

// plainString returns the content of valid JSON if that is a string without escapes. Decoding it would
// take most of the time of an import.
func plainString(text json.RawMessage) ([]byte, bool) {
	if text[0] != '"' || bytes.IndexByte(text, '\\') >= 0 || !utf8.Valid(text) {
		return nil, false
	}
	return text[1 : len(text)-1], true
}

// keyOf is like valueOf, but accepts only strings, numbers and binary data.
func keyOf(text json.RawMessage) ([]byte, error) {
	if text[0] == '-' || '0' <= text[0] && text[0] <= '9' {
		return text, nil
	}
	if b, ok := plainString(text); ok {
		return b, nil
	}
	var b output.Bytes
	if err := json.Unmarshal(text, &b); err != nil {
		return nil, fmt.Errorf(`a key must be a string, a number, or {"b64":"..."} with base64; got %.40s`, text)
	}
	return b, nil
}

// at returns the field with the given name, or else the nested field with that path, such as
// address.city. It returns nil if the field is missing or null.
func (f fields) at(path string) json.RawMessage {
	if text, ok := f[path]; ok {
		if string(text) == "null" {
			return nil
		}
		return text
	}
	var inner fields
	if name, rest, ok := strings.Cut(path, "."); ok && json.Unmarshal(f[name], &inner) == nil {
		return inner.at(rest)
	}
	return nil
}

// String lists the first field names for a message.
func (f fields) String() string {
	names := slices.Sorted(maps.Keys(f))
	return fmt.Sprintf("%.30q", names[:min(len(names), 12)])
}

// recordItem converts the record f, whose text is given, as KeyField and ValueField specify.
func (d *decoder) recordItem(f fields, text []byte) (Item, error) {
	keyText := f.at(d.KeyField)
	if keyText == nil {
		return Item{}, fmt.Errorf("the key field %q is missing or null; the record has the fields %v%s", d.KeyField, f, wrapperHint(f))
	}
	key, err := keyOf(keyText)
	if err != nil {
		return Item{}, err
	}
	text = bytes.TrimSpace(text)
	if d.ValueField != "" {
		text = f.at(d.ValueField)
		if text == nil {
			return Item{}, fmt.Errorf("the value field %q is missing or null; the record has the fields %v", d.ValueField, f)
		}
		// A whole record keeps its other fields, but a single field loses them.
		if err := d.checkFields(f, d.ValueField, d.KeyField, expiresField); err != nil {
			return Item{}, err
		}
	}
	expires, err := d.expiry(f)
	if err != nil {
		return Item{}, err
	}
	item, err := d.item(key, text, expires)
	item.Timed = d.Ignored.keepsExpiry()
	return item, err
}

// memberItem converts one member of a map, which f holds alone.
func (d *decoder) memberItem(f fields) (Item, error) {
	for name, text := range f {
		if string(text) == "null" {
			return Item{Key: []byte(name), Skip: "the value is null"}, nil
		}
		return d.item([]byte(name), text, time.Time{})
	}
	return Item{}, errors.New("the member is missing")
}

func (d *decoder) item(key []byte, text json.RawMessage, expires time.Time) (Item, error) {
	if len(key) == 0 { // even if the prefix would make it non-empty
		return Item{Skip: "the key is empty"}, nil
	}
	value, err := valueOf(text)
	return pairItem(d.prefix, key, value, expires), err
}

// isMap reports whether an object cannot have been meant as a single pair or an etcd response.
func (f fields) isMap() bool {
	if f.isEtcdResponse() {
		return false
	}
	for name := range f {
		if strings.EqualFold(name, "key") || strings.EqualFold(name, "value") {
			return false
		}
	}
	return true
}
