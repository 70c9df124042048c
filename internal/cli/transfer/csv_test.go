package transfer

import (
	"bufio"
	"encoding/binary"
	"encoding/csv"
	"iter"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/charset"
	"github.com/kvd-db/kvd/internal/cli/sheet"
	"github.com/kvd-db/kvd/kv"
)

func textOf(s string) *bufio.Reader { return charset.Encoding{}.Read(strings.NewReader(s)) }

func TestTables(t *testing.T) {
	type o = sheet.Options
	long := strings.Repeat("x", 2*charset.BufferBytes)
	for _, c := range []struct {
		in, want string
		options  o
	}{
		{"", "", o{}},
		{"key,value", "", o{}},
		{"Value ;KEY\r\n1,5;a\r\n\r\n;\r\n  \r\n;b", "a=1,5|b=", o{}},
		{"key\tvalue\ra\t\"x\r\ny\"\r b \t5\" disk\r", "a=x\r\ny| b =5\" disk", o{}},
		{"Prices,,\nkey,note,value,\na,n,\"1,\"\"2\"\"\",\n", `a=1,"2"`, o{}},
		{"Saved,today,by ann\n\nkey,value\na,'=1\n", "a='=1", o{}},
		{"sep=|\nkey|value\na|1,2\n", "a=1,2", o{}},
		{"key, value\na, \"1, 2\"\nb,  3\n", "a=1, 2|b= 3", o{}},
		{"key, value\na, 1\nb,\" 2\"\n", "a=1|b= 2", o{}},
		{"key,value\na, 1\n", "a= 1", o{}},
		{"a,1\nb,2\n", "a=1|b=2", o{}},
		{"a;1,5\nb;2\n", "a=1,5|b=2", o{}},
		{"a\t1,5\n", "a=1,5", o{}},
		{"a,\"" + long + "\"\n", "a=" + long, o{}},
		{inUTF16(binary.LittleEndian, "key\tvalue\r\né\t𝄞\r\n"), "é=𝄞", o{}},
		{"Staff\n\nid,name,mail\n7,ann,a@b\n", "7=a@b", o{Key: "ID", Value: "mail"}},
		{"7,ann,a@b\n", "a@b=7", o{Key: "3", Value: "1"}},
		{"Staff\nname,city\nann,Oslo\n", "ann=Oslo", o{Header: true}},
		{"key,value\n", "key=value", o{NoHeader: true}},
		{"\"open\nx,y\nkey,value\na,1\n", "a=1", o{SkipLines: 2}},
	} {
		if got, err := collect(CSV(textOf(c.in), nil, CSVOptions{Options: c.options})); err != nil || strings.Join(got, "|") != c.want {
			t.Errorf("%.80q is %.80q, %v; want %.80q", c.in, got, err, c.want)
		}
	}
}

func TestTablesThatAreRefused(t *testing.T) {
	for in, want := range map[string]string{
		"name,city\nann,Oslo\n":                   "line 1: .*--no-header",
		"fruit,price\napple,1\npear,2\n":          "line 1: .*--header",
		"Prices,\n,\na,1\n":                       "line 1: .*--skip-lines",
		"a;1,5\nb;2,5\n":                          "--separator semicolon",
		"a,1\nkey,value\nb,2\n":                   "line 2: .*--skip-lines 1",
		"a,1\n\nkey,value\nb,2\n":                 "line 3: .*--skip-lines 2",
		"a,b,c\n":                                 "--key-column",
		"a\nb\n":                                  "one cell",
		"key,value,Key\n":                         "two columns",
		"key,value\n\"a\nb\",1\nc,1,5\n":          "line 4: the row has 3 cells",
		"key,value\na\n":                          "line 2: .*no column 2",
		"key,value\na,\"1\nb,2\n":                 "line 2: a quote is not closed",
		"key,value\na,\"1\"2\n":                   "line 2: .*closing quote",
		"key,value\ncaf\xe9,1\n":                  "line 2: .*offset 3 .*windows-1252",
		"key,value,version\na,0x00ff,1\n":         "line 2: .*--cells words",
		"key,value,kvd_escaped\na,x,value:base64": "line 2: .*does not match",
		"key,value,kvd_expires\na,x,1/2/30":       "line 2: .*not a time",

		"key,value\na,\"" + strings.Repeat("x", sheet.RowBytesMax): "line 2: the row is longer",
		"key,value\n" + strings.Repeat(",", sheet.ColumnsMax):      "line 2: the row has more",
	} {
		if _, err := collect(CSV(textOf(in), nil, CSVOptions{})); kv.KindOf(err) != kv.Invalid || !regexp.MustCompile(want).MatchString(err.Error()) {
			t.Errorf("%.60q: %v, want %q", in, err, want)
		}
	}
}

// checkSheet: a pair comes back exactly, and an independent reader finds no cell that a spreadsheet would run.
func checkSheet(t *testing.T, key, value string) {
	var text strings.Builder
	if _, err := ExportSheet(&text, func(yield func(Lasting, error) bool) {
		yield(Lasting{Pair: client.Pair{Key: []byte(key), Value: []byte(value)}}, nil)
	}); err != nil {
		t.Fatal(err)
	}
	if got, err := collect(CSV(textOf(text.String()), nil, CSVOptions{})); err != nil || !slices.Equal(got, []string{key + "=" + value}) {
		t.Fatalf("%q and %q became %q, then %q, %v", key, value, &text, got, err)
	}
	rows, err := csv.NewReader(strings.NewReader(text.String())).ReadAll()
	if err != nil || slices.ContainsFunc(rows[1], formula.MatchString) {
		t.Fatalf("%q, %v", rows, err)
	}
}

var formula = regexp.MustCompile(`^\s*([=+@]|-.*[^0-9.])|[\x00\x1b\x9b]`)

func TestSheetsComeBack(t *testing.T) {
	pieces := strings.Split("key|value|=|-|+|@|5|'|\"|,|;|\t|\r|\n| |\u00a0|\x00|\xff|\u009b|\ufeff|b64:|é", "|")
	rng := rand.New(rand.NewPCG(1, 2))
	word := func(least int) (s string) {
		for range least + rng.IntN(3) {
			s += pieces[rng.IntN(len(pieces))]
		}
		return s
	}
	for range 2000 {
		checkSheet(t, word(1), word(0))
	}
}

func FuzzSheet(f *testing.F) {
	f.Add("=k", "key;value\r\n\"a\";1")
	f.Add("k", `[{"key":"}","value":"\""}]`)
	f.Fuzz(func(t *testing.T, key, text string) {
		if key != "" && len(key) <= kv.KeyBytesMax {
			checkSheet(t, key, text)
		}
		for _, all := range []iter.Seq2[Item, error]{CSV(textOf(text), nil, CSVOptions{}), CSV(textOf(text), nil, CSVOptions{Options: sheet.Options{Key: key, Header: true}}), Objects(textOf(text), nil)} {
			for _, err := range all {
				if err != nil && (kv.KindOf(err) != kv.Invalid || !strings.HasPrefix(kv.AsError(err).Message, "line ")) {
					t.Fatalf("%q: %v", text, err)
				}
			}
		}
	})
}

func TestObjects(t *testing.T) {
	const a, b = `{"key":"a}\\","value":"\"{","more":{"x":[1]}}`, "{\n\"key\": \"b\",\n\"value\": {\"b64\":\"AA==\"}\n}"
	for _, in := range []string{"[" + a + ",\r\n" + b + "]\n", a + b, " [" + a + "][][" + b + "]"} {
		if got, err := collect(Objects(textOf(in), nil)); err != nil || !slices.Equal(got, []string{`a}\="{`, "b=\x00"}) {
			t.Errorf("%q is %q, %v", in, got, err)
		}
	}
	for in, want := range map[string]string{"[" + a + ",": "is truncated", "[" + b + ",\n7]": `line 5: found "7" where`, `[{"key":"a"}]`: "both", "[" + a[:9]: "is truncated"} {
		if _, err := pairsOf(in); kv.KindOf(err) != kv.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", in, err, want)
		}
	}
}
