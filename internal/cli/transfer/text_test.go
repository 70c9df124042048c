package transfer

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/kvd-db/kvd/internal/cli/charset"
	"github.com/kvd-db/kvd/kv"
)

// inUTF16 is a text with a byte order mark.
func inUTF16(order binary.AppendByteOrder, text string) string {
	b := order.AppendUint16(nil, 0xfeff)
	for _, u := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, u)
	}
	return string(b)
}

// pairsOf is what Lines makes of a text, and its error.
func pairsOf(text string) ([]string, error) {
	return collect(Lines(charset.Encoding{}.Read(iotest.HalfReader(strings.NewReader(text))), nil))
}

func collect(all iter.Seq2[Item, error]) (pairs []string, err error) {
	for it, err := range all {
		if err != nil {
			return pairs, err
		}
		value, err := it.Read()
		if err != nil {
			return pairs, err
		}
		pairs = append(pairs, string(it.Key)+"="+string(value))
	}
	return pairs, nil
}

func TestByteOrderMarks(t *testing.T) {
	const text = "{\"key\":\"café\",\"value\":\"𝄞\"}\r\n{\"key\":\"b\",\"value\":\"\\ud834\\udd1e\\\\ud800\"}\n"
	const want = `café=𝄞 b=𝄞\ud800`
	for name, in := range map[string]string{
		"none": text, "UTF-8": "\ufeff" + text, "UTF-16LE": inUTF16(binary.LittleEndian, text), "UTF-16BE": inUTF16(binary.BigEndian, text),
	} {
		if got, err := pairsOf(in); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s: %q, %v; want %q", name, got, err, want)
		}
	}
}

// TestOtherFieldsAreIgnored: also those that differ in case only.
func TestOtherFieldsAreIgnored(t *testing.T) {
	got, err := pairsOf(`{"key":"k","value":"v","Value":"other","KEY":"other","version":7}`)
	if err != nil || strings.Join(got, " ") != "k=v" {
		t.Errorf("read as %q, %v", got, err)
	}
}

// TestNoTextIsRefused: what is no character is never stored as another one.
func TestNoTextIsRefused(t *testing.T) {
	const good = "{\"key\":\"a\",\"value\":\"1\"}\n"
	for name, c := range map[string]struct{ in, says string }{
		"Latin-1 key":     {good + "{\"key\":\"caf\xe9\",\"value\":\"v\"}", "line 2: the byte 0xe9 at offset 11 "},
		"Latin-1 value":   {good + good + "{\"key\":\"k\",\"value\":\"na\xefve\"}", "line 3: the byte 0xef at offset 22 "},
		"other field":     {good + "{\"key\":\"k\",\"note\":\"\xff\",\"value\":\"v\"}", "line 2: the byte 0xff at offset 19 "},
		"high half":       {good + `{"key":"\ud800","value":"v"}`, "line 2: invalid surrogate pair"},
		"low half":        {good + `{"key":"k","value":"\\\uDC00x"}`, "line 2: invalid surrogate pair"},
		"two high halves": {good + `{"key":"\ud834\ud834\udd1e","value":"v"}`, "line 2: invalid surrogate pair"},
		"UTF-16, half":    {inUTF16(binary.LittleEndian, good) + "\x00\xd8", "line 2: the character at offset 0 of the line is not valid utf-16le"},
		"UTF-16, cut":     {inUTF16(binary.BigEndian, good) + "\x00", "line 2: the character at offset 0 of the line is not valid utf-16be"},
	} {
		got, err := pairsOf(c.in)
		if kv.KindOf(err) != kv.Invalid || !strings.Contains(err.Error(), c.says) || len(got) == 0 {
			t.Errorf("%s: %q, %v; want an error with %q", name, got, err, c.says)
		}
	}
}

// FuzzText: whatever is read as text is UTF-8, or the line is refused; and marks change nothing.
func FuzzText(f *testing.F) {
	f.Add("k", "\u2028𝄞")
	f.Add("\\ud800", "\xff")
	f.Fuzz(func(t *testing.T, key, value string) {
		in := fmt.Sprintf("{\"key\":\"%s\",\"value\":\"%s\"}", key, value)
		plain, err := pairsOf(in)
		for _, p := range plain {
			if !utf8.ValidString(p) || strings.ContainsRune(p, utf8.RuneError) && !strings.ContainsRune(in, utf8.RuneError) && !strings.Contains(strings.ToLower(in), `\ufffd`) && !strings.Contains(in, "b64") {
				t.Fatalf("%q became %q", in, p)
			}
		}
		if !utf8.ValidString(in) {
			if err == nil && len(bytes.TrimSpace([]byte(in))) > 0 {
				t.Fatalf("%q was taken for text", in)
			}
			return
		}
		if strings.ContainsRune(in, utf8.RuneError) { // only UTF-8 can tell it from invalid text
			return
		}
		marked, markedErr := pairsOf(inUTF16(binary.LittleEndian, in))
		if strings.Join(plain, "\n") != strings.Join(marked, "\n") || !errors.Is(err, markedErr) && (err == nil) != (markedErr == nil) {
			t.Fatalf("%q is %q, %v; in UTF-16 it is %q, %v", in, plain, err, marked, markedErr)
		}
	})
}
