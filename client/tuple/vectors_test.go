package tuple

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"math/big"
	"os"
	"strconv"
	"testing"
)

// TestSharedVectors checks the file that the clients for other languages are tested with too.
func TestSharedVectors(t *testing.T) {
	text, err := os.ReadFile("testdata/vectors.jsonl")
	if err != nil || len(text) == 0 {
		t.Fatal(err)
	}
	for line := range bytes.Lines(text) {
		var v struct {
			Tuple []any
			Key   string
		}
		if err := json.Unmarshal(line, &v); err != nil {
			t.Fatal(err)
		}
		if got := hex.EncodeToString(elementOf(v.Tuple).(Tuple).Pack()); got != v.Key {
			t.Errorf("%s is packed as %s", bytes.TrimSpace(line), got)
		}
	}
}

// elementOf converts the JSON form of an element. An object names a type and holds a value as text.
// A malformed value yields a wrong key, so errors need no check.
func elementOf(v any) any {
	switch v := v.(type) {
	case []any:
		t := Tuple{}
		for _, e := range v {
			t = append(t, elementOf(e))
		}
		return t
	case map[string]any:
		for kind, text := range v {
			raw, _ := hex.DecodeString(text.(string))
			float, _ := strconv.ParseFloat(text.(string), 64)
			switch kind {
			case "bytes":
				return raw
			case "int":
				n, _ := new(big.Int).SetString(text.(string), 10)
				return n
			case "float32":
				return float32(float)
			case "float64":
				return float
			case "uuid":
				return UUID(raw)
			case "versionstamp":
				return Versionstamp(raw)
			}
		}
	}
	return v
}
