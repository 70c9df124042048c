package transfer

import (
	"encoding/json"
	"reflect"
	"testing"
)

// FuzzSimplePair checks that simplePair accepts only what the general decoder reads in the same way.
func FuzzSimplePair(f *testing.F) {
	for line, simple := range map[string]bool{
		`{"key":"a","value":"b"}`:               true,
		"{\"key\": \"é\", \"value\": \"\"}\r\n": true,
		`{"key":"a","value":"b\"}`:              false,
		`{"key":"a","value":"b","value":"c"}`:   false,
		`{"key":"a","value":"b"}}`:              false,
		"{\"key\":\"a\t\",\"value\":\"b\"}":     false,
		`{"key":1,"value":"b"}`:                 false,
		`{"key":"a"}`:                           false,
		`}`:                                     false,
	} {
		if got := simplePair([]byte(line)); (got != nil) != simple {
			f.Errorf("%q gives %v", line, got)
		}
		f.Add([]byte(line))
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		var want fields
		err := json.Unmarshal(line, &want)
		if got := simplePair(line); got != nil && (err != nil || !reflect.DeepEqual(got, want)) {
			t.Errorf("%q gives %v, want %v, %v", line, got, want, err)
		}
	})
}
