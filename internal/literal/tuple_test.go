package literal

import (
	"bytes"
	"math"
	"math/big"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/internal/codec/tuples"
	"github.com/kvd-db/kvd/kv"
)

func pack(elements ...any) string { return string(tuples.Append(nil, elements...)) }

var stamp = [12]byte{0x06, 0x8b, 0x99, 0xd9, 0x76, 0x48, 0, 1, 11: 2}

const stampText = "versionstamp(068b99d97648000100000002)"

var tupleKeys = []struct{ key, word string }{
	{"\x02t\x00\x02acme\x00\x02user\x00\x16\x03\x8d", `@("t","acme","user",909)`},
	{pack(nil, true, false, -1, 0, uint64(math.MaxUint64)), `@(nil,true,false,-1,0,18446744073709551615)`},
	{pack(new(big.Int).Lsh(big.NewInt(-1), 70)), `@(-1180591620717411303424)`},
	{pack("a b,)\"\x00\xff\u202e", []byte("k"), []byte{0, 0xff}), `@("a b,)\"\x00\xff\xe2\x80\xae",b"k",bytes(00ff))`},
	{pack([]any{}, []any{nil, []any{"x"}}), `@((),(nil,("x")))`},
	{pack(1.0, math.Copysign(0, -1), 1e21, 5e-324, math.Inf(1), math.Inf(-1)), `@(1.0,-0.0,1e+21,5e-324,inf,-inf)`},
	{pack(float32(0.1), math.Float32frombits(0x7fa00001), math.NaN()), `@(float32(0.1),nan(7fa00001),nan(7ff8000000000001))`},
	{pack([16]byte{15: 1}), `@(uuid(00000000-0000-0000-0000-000000000001))`},
	{pack("outbox", stamp), `@("outbox",` + stampText + `)`},
	{"outbox/" + pack(stamp), `"outbox/"@(` + stampText + `)`},
	{"log/" + pack(7, stamp), `"log/"@(7,` + stampText + `)`},
	{"app/" + pack("user", 7), `"app/"@("user",7)`},
	// The following keys are no tuples, or only by chance.
	{"", `""`},
	{"0123456789abcdefg", "0123456789abcdefg"},
	{"'&", `"'&"`},
	{"user\x00", `"user\x00"`},
	{"\x00\x00\x00\x14", "0x00000014"},
	{"\x16\x00\x07", "0x160007"}, // 7, but not in its shortest form
	{"\x02user", `"\x02user"`},
	{`@("a")`, `"@(\"a\")"`},
}

func TestFormatKey(t *testing.T) {
	for _, c := range tupleKeys {
		if got := FormatKey([]byte(c.key)); got != c.word {
			t.Errorf("FormatKey(%q) = %s, want %s", c.key, got, c.word)
		}
		for n := range len(c.word) + 1 {
			got, err := ParsePrefix(c.word[:n])
			if IsTuple(c.word[:n]) && (err != nil || !strings.HasPrefix(c.key, string(got))) {
				t.Errorf("ParsePrefix(%s) = %q, %v, which does not begin %q", c.word[:n], got, err, c.key)
			}
		}
	}
}

func TestParseTuple(t *testing.T) {
	for word, want := range map[string]string{
		`@()`: "", `@( "a" , 1, )`: pack("a", 1), `@(float32(2),1E3)`: pack(float32(2), 1000.0), `"\u0002a\u0000"@(1)`: pack("a", 1),
	} {
		if got, err := Parse(word); err != nil || string(got) != want {
			t.Errorf("Parse(%s) = %q, %v, want %q", word, got, err, want)
		}
	}
	for _, word := range []string{
		`@(`, `@("a"`, `@("a)`, `@(a)`, `@('a')`, `@(,)`, `@(1,,2)`, `@(1 2)`, `@(1))`, `@(1)x`, `@(0x10)`, `@(1e999)`, `@(nan)`,
		`@(nan(00000000))`, `@(uuid(00))`, `@(versionstamp(00))`, `@(bytes(0))`, `@("\q")`, `"\q"@(1)`, `@(float32(1e99))`,
		"@(" + strings.Repeat("9", 620) + ")", "@(" + strings.Repeat("9", 800) + ")", "@" + strings.Repeat("(", 1<<20),
	} {
		if got, err := new(Source).Parse(word); kv.KindOf(err) != kv.Invalid {
			t.Errorf("Parse(%.40s) = %q, %v, want an error of kind Invalid", word, got, err)
		}
	}
	for word, want := range map[string]string{`@("t","ac`: "\x02t\x00\x02ac", `@("t",(1,2`: "\x02t\x00\x05\x15\x01", `@("t"`: pack("t")} {
		if got, err := ParsePrefix(word); err != nil || string(got) != want {
			t.Errorf("ParsePrefix(%s) = %q, %v, want %q", word, got, err, want)
		}
	}
}

func TestSplitKeepsTuplesWhole(t *testing.T) {
	want := []string{"scan", `@("a )", (1, 2))`, `--to="p"@("b", 2)`, "(a", "b)"}
	words, err := SplitTyped(strings.Join(want, " "))
	if err != nil || !slices.EqualFunc(words, want, func(w Word, text string) bool { return w.Text == text }) {
		t.Errorf("the words are %v, %v", words, err)
	}
	if _, err := Split(`put @("a", 1 v`); kv.KindOf(err) != kv.Invalid {
		t.Errorf("an open tuple: %v", err)
	}
	if got := SplitList(`@("a",1),(b,c)`); !slices.Equal(got, []string{`@("a",1)`, "(b", "c)"}) {
		t.Errorf("the list is %q", got)
	}
}

func TestShortenedKeyDoesNotParse(t *testing.T) {
	for _, key := range [][]byte{bytes.Repeat([]byte("é"), 2000), []byte(pack(strings.Repeat("a", 200), 1))} {
		word := keytext.Brief(key)
		if got, err := Parse(word); err == nil || len(word) > 200 {
			t.Errorf("%s is read as %q", word, got)
		}
	}
}
