package httpapi

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

func roundTrip(t *testing.T, m proto.Message) {
	t.Helper()
	var text bytes.Buffer
	if err := encode(&text, m); err != nil || !json.Valid(text.Bytes()) || strings.ContainsAny(text.String()[:text.Len()-1], "\n\r\u0085\u2028\u2029") {
		t.Fatalf("%v is encoded as %q: %v", m, text.String(), err)
	}
	again := m.ProtoReflect().New()
	if err := newDecoder(again).decodeBody(text.Bytes()); err != nil || !proto.Equal(m, again.Interface()) {
		t.Fatalf("%s is decoded as %v: %v", text.String(), again, err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(`{"read_timestamp":"7","reads":[{"key_base64":"/w=="}],"writes":[{"key":"\ud83d\ude00\\ud800","add":-3,"ttl":"1.5s","expect":{"exists":false}}]}`)
	f.Add(`{"writes":[{"delete_range":{"prefix":"a"}},{"value":"","lease":null}],"fences":[{"lock":"l","token":1}]}`)
	f.Add(`{"writes":[{"key":"\udc00"}]}`)
	f.Fuzz(func(t *testing.T, body string) {
		m := &apipb.CommitRequest{}
		switch err := newDecoder(m.ProtoReflect()).decodeBody([]byte(body)); {
		case err != nil && kv.KindOf(err) != kv.Invalid && kv.KindOf(err) != kv.Limit:
			t.Fatal(err)
		case err == nil && !json.Valid([]byte(body)):
			t.Fatalf("%q was accepted", body)
		case err == nil:
			// The encoder also writes empty fields, which the decoder refuses in a nested message.
			for _, w := range m.Writes {
				if w.GetDeleteRange() == nil {
					w.Ttl = nil // a response has no duration that needs nanoseconds
					roundTrip(t, w)
				}
			}
			for _, f := range m.Fences {
				roundTrip(t, f)
			}
		}
	})
}

func FuzzBytes(f *testing.F) {
	for _, s := range []string{"", "a\"\\\n\t\x00\x7f\u0085\u2028é😀\ufffd", "\xed\xa0\x80", `\ud800`, strings.Repeat(strings.Repeat("a", textPartBytes-1)+"😀\"", 100)} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) { roundTrip(t, &apipb.Pair{Key: b, Value: b}) })
}

func TestLoneSurrogates(t *testing.T) {
	for text, want := range map[string]bool{
		`\ud83d\ude00`: false, `\\ud83d`: false, `\u00e9\`: false, `\ud83d`: true, `\ude00\ud83d`: true, `\ud83d\u0041`: true, `\ud83d\ude00\ude00`: true, `\\\ud83d`: true,
	} {
		if hasLoneSurrogate([]byte(text)) != want {
			t.Errorf("%s: want %v", text, want)
		}
	}
}
