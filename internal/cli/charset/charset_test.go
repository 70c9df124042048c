package charset

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"github.com/kvd-db/kvd/kv"
)

func read(t *testing.T, name, text string) (string, error) {
	t.Helper()
	e, err := Named(name)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(e.Read(iotest.HalfReader(strings.NewReader(text))))
	return string(b), err
}

func TestEncodings(t *testing.T) {
	for _, c := range []struct{ name, in, want string }{
		{"Latin-1", "caf\xe9\x80", "café\u0080"},
		{"cp1252", "\x80 5", "€ 5"},
		{"cp850", "caf\x82", "café"},
		{"utf-16be", "\x00a\xd8\x34\xdd\x1e", "a𝄞"},
		{"", "a\ufffd", "a\ufffd"}, // export writes such values
		{"latin-1", "\ufeffa\ufffd", "a\ufffd"},
		{"", "\xff\xfe\x00\x00a\x00\x00\x00", "a"},
		{"latin-1", "\xef\xbb\xbfcafé", "café"}, // the mark knows better
	} {
		if got, err := read(t, c.name, c.in); err != nil || got != c.want {
			t.Errorf("%q in %q is %q, %v", c.in, c.name, got, err)
		}
	}
	for _, name := range Common() {
		if _, err := Named(name); err != nil {
			t.Error(err)
		}
	}
}

func TestRefusals(t *testing.T) {
	for _, c := range []struct{ name, in, want string }{
		{"windows-1252", "a\r\nb\x81", "line 2: the character at offset 1 "},
		{"", "k\x00,\x00v\x00", "--encoding utf-16le"},
		{"", "\x00k\x00,\x00v", "utf-16be"},
		{"latin-1", "a\nk\x00", "line 2: the character at offset 1 of the line is NUL"},
		{"", "\xff\xfea\x00\n\x00\x00\xd8b\x00", "line 2: the character at offset 0 "},
		{"", "\xff\xfea\x00\x00\xdc", "line 1: the character at offset 1 "},
		{"", "\ufeffa\n\xe9", "line 2: the byte 0xe9 "},
		{"", "PK\x03\x04\x14\x00", "save the sheet as CSV"},
		{"", strings.Repeat("é\r", 50_000) + "ab\xe9", "line 50001: the byte 0xe9 at offset 2 "},
	} {
		if _, err := read(t, c.name, c.in); kv.KindOf(err) != kv.Invalid || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.20q: %v, want %q", c.in, err, c.want)
		}
	}
}

func TestOtherEncodingsMustBeNamed(t *testing.T) {
	for name, text := range map[string]string{
		"windows-1252": "Größe,été", "windows-1251": "город,Москва", "shift_jis": "名前,こんにちは世界", "euc-kr": "도시,서울특별시", "gbk": "城市,中华人民共和国",
	} {
		e, _ := Named(name)
		in, _ := e.table.NewEncoder().String(text)
		if _, err := read(t, "", in); err == nil || !strings.Contains(err.Error(), "--encoding") {
			t.Errorf("%s: %v", name, err)
		}
		if got, err := read(t, name, in); got != text {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(uint8(0), "\xff\xfea\x00\x00\xd8")
	f.Fuzz(func(t *testing.T, n uint8, in string) {
		if got, err := read(t, Common()[int(n)%len(Common())], in); !utf8.ValidString(got) || err != nil && kv.KindOf(err) != kv.Invalid {
			t.Fatalf("%q, %v", got, err)
		}
	})
}
