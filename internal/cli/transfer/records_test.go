package transfer

import (
	"bufio"
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"maps"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/cli/sheet"
)

// matches reports whether the result of listed is want. After "error: ", want holds only a part of
// the message.
func matches(got, want string) bool {
	items, message, _ := strings.Cut(want, "error: ")
	return got == want || message != "" && strings.HasPrefix(got, items+"error: ") && strings.Contains(got, message)
}

func TestShapesOfJSON(t *testing.T) {
	type o = JSONOptions
	for _, c := range []struct {
		text, want string
		options    o
	}{
		{`[{"key":"a","value":{"z": [1, true], "a": "<x y>"}},{"key":7,"value":12345678901234567890.10}]`, `a={"z":[1,true],"a":"<x y>"} 7=12345678901234567890.10 `, o{}},
		{`{"key":"a","value":{"b64":"eA==","type":"png"}}`, `a={"b64":"eA==","type":"png"} `, o{}},
		{`{"key":"a","value":null}`, "error: the value is null", o{}},
		{`{"key":null,"value":"a"}`, "error: the key is null", o{}},
		{`{"key":"a"}`, "error: both", o{}},
		{`[{"id":1},{"id":2}]`, `error: fields ["id"]: pass --key-field`, o{}},
		{`{"id":1} {"id":2}`, "error: --key-field", o{}},
		{`{"Key":"a","Value":"b"}`, "error: --dialect map", o{}},
		{"[{\"id\": 1, \"n\": \"x\"},\n{\"id\": \"b\"},\n{\"n\": 3}]", `1={"id":1,"n":"x"} b={"id":"b"} error: line 3: the key field "id" is missing`, o{KeyField: "id"}},
		{`{"_id":{"$oid":"5f"},"a.b":{"c":1}}`, `5f={"c":1} `, o{KeyField: "_id.$oid", ValueField: "a.b"}},
		{`{"id":true}`, "error: a key must be", o{KeyField: "id"}},
		{`{"id":1}`, `error: value field "n"`, o{KeyField: "id", ValueField: "n"}},
		{" {\"a\": \"1\", \"b,}\": {\"c\": [1, {}]},\n\"a\": 2.50, \"c\": {\"b64\": \"eA==\"}}\n", `a=1 b,}={"c":[1,{}]} a=2.50 c=x `, o{}},
		{`{}`, "", o{}},
		{`{"key":"a","value":"b"} { } {"c":[]}`, "key=a value=b c=[] ", o{Dialect: DialectMap}},
		{"{\"a\":1,\n\n\"b\" 2}", "a=1 error: line 3", o{Dialect: DialectMap}},
		{`{"a":1,"b":2,}`, "a=1 error: invalid character ','", o{Dialect: DialectMap}},
		{`[{"a":1},{"b":2}]`, "a=1 b=2 ", o{Dialect: DialectMap}},
		{"\n{\"a\":\n[\n1],\n\n\"b\":{\"b64\":\"!\"}}", "a=[1] error: line 6", o{}},
		{"\n\n{\n\"key\":\"a\"}", "error: line 3", o{}},
		{"[{\"key\":\"a\",\"value\":1},\n{\"key\":\"b\",\n\"value\":\"\\ud800 half\"}]", "a=1 error: line 3: invalid surrogate", o{}},
		{"[{\"key\":\"a\",\"value\":1},\n\xff", "a=1 error: line 2: the byte 0xff", o{}},
		{`{"a":1} x`, "error: both", o{}},
		{`{"key":"a","value":1} x`, "a=1 error: invalid character 'x'", o{}},
		{`{"key":"a","value":1},`, "a=1 error: invalid character ','", o{}},
		{`{"a":1,"b":2`, "a=1 error: truncated", o{Dialect: DialectMap}},
	} {
		if got := listed(c.options.Objects(textOf(c.text), nil)); !matches(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.text, got, c.want)
		}
	}
	for item, err := range Objects(textOf(`{"a":null,"":1}`), []byte("p")) {
		if err != nil || item.Skip == "" {
			t.Errorf("%q is not skipped: %v", item.Key, err)
		}
	}
}

func TestWholeRows(t *testing.T) {
	type o = sheet.Options
	for _, c := range []struct {
		text, want string
		options    o
	}{
		{"name;ID;;note\nAnn;007;x;\"a\"\"<\nb\"\nBob;8;;\n", `007={"name":"Ann","ID":"007","3":"x","note":"a\"<\nb"} 8={"name":"Bob","ID":"8","3":"","note":""} `, o{Key: "id"}},
		{"a,b\n1,2\n", `2={"a":"1","b":"2"} `, o{Key: "2"}},
		{"1,2,3\n", `1=["1","2","3"] `, o{Key: "1", NoHeader: true}},
		{"key,x,kvd_escaped\na,'=1,x:apostrophe\n", `a={"key":"a","x":"=1"} `, o{}},
		{"a,b\n1,2\n", "error: --key-column", o{}},
		{"id,a,a\n1,2,3\n", "error: two columns", o{Key: "id"}},
		{"id,a,b\n1,2\n", "error: line 2", o{Key: "id"}},
	} {
		c.options.WholeRow = true
		if got := listed(CSV(textOf(c.text), nil, CSVOptions{Options: c.options})); !matches(got, c.want) {
			t.Errorf("%q: got %q, want %q", c.text, got, c.want)
		}
	}
}

// FuzzMaps checks that the members of a map are those that package json finds.
func FuzzMaps(f *testing.F) {
	f.Add([]byte(`{"a": "x\"}", "b": [1, {"c": 2}], "a": 3}`))
	f.Add([]byte(";,\r; \"")) // a row is skipped
	f.Fuzz(func(t *testing.T, text []byte) {
		listed(CSV(textOf(string(text)), nil, CSVOptions{Options: sheet.Options{Key: "1", WholeRow: true}}))
		got, want := fields{}, fields{}
		_ = newScanner(bytes.NewReader(text), 1).members(func(object []byte, _ int) error {
			return json.Unmarshal(object, &got) // a failure shows as a missing member
		})
		if !jsontext.Value(text).IsValid(jsontext.AllowDuplicateNames(true)) {
			return
		}
		if json.Unmarshal(text, &want) == nil && !maps.EqualFunc(got, want, func(a, b json.RawMessage) bool { return bytes.Equal(a, b) }) {
			t.Errorf("%q has the members %v, want %v", text, got, want)
		}
	})
}

func TestSizesOfJSON(t *testing.T) {
	const count = 8
	pair := `{"key":"a","value":"` + strings.Repeat("v", LineBytesMax/count) + `"}`
	array := "[" + strings.Repeat(pair+",", count) + pair + "]"
	for _, c := range []struct {
		text    string
		options JSONOptions
		items   int
	}{
		{`{"items":` + array + "}", JSONOptions{Records: "items"}, count + 1},
		{etcdHeader + `,"kvs":` + array + "}", JSONOptions{}, count + 1},
		{`{"items":` + array + "}", JSONOptions{}, 0},
	} {
		items := 0
		for _, err := range c.options.Objects(bufio.NewReader(strings.NewReader(c.text)), nil) {
			if err == nil {
				items++
			} else if c.items > 0 || !strings.Contains(err.Error(), "line 1: the line or object is longer") {
				t.Errorf("%.20s: %v", c.text, err)
			}
		}
		if items != c.items {
			t.Errorf("%.20s has %d items, want %d", c.text, items, c.items)
		}
	}
}

func TestJSONStopsWithItsConsumer(t *testing.T) {
	const pairs = `[{"key":"a","value":1},{"key":"b","value":2}]`
	for _, text := range []string{pairs, `{"a":1,"b":2}`, etcdHeader + `,"kvs":` + pairs + "}"} {
		calls := 0
		Objects(textOf(text), nil)(func(Item, error) bool {
			calls++
			return false
		})
		if calls != 1 {
			t.Errorf("%s: %d calls after the first returned false", text, calls-1)
		}
	}
}
