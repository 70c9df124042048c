package output

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
)

// Key is a key. A table shows it as a tuple if it is one, and the other formats print it as Bytes.
type Key []byte

// Readable is a value that has a text of its own in tables.
type Readable struct {
	Value any
	Text  string
}

// forScripts returns what the formats other than tables print for a value.
func forScripts(value any) any {
	switch v := value.(type) {
	case Key:
		return Bytes(v)
	case Readable:
		return v.Value
	}
	return value
}

// IsJSON reports whether a value is a JSON object or array.
func IsJSON(b []byte) bool {
	b = bytes.TrimLeft(b, " \t\r\n")
	return len(b) > 0 && (b[0] == '{' || b[0] == '[') && utf8.Valid(b) && json.Valid(b)
}

// jsonLine returns a value for which IsJSON holds as equivalent JSON on one line.
func jsonLine(b []byte) string {
	var compact bytes.Buffer
	if bytes.ContainsAny(b, "\t\r\n") && json.Compact(&compact, b) == nil {
		b = compact.Bytes()
	}
	return string(Harmless(b))
}
