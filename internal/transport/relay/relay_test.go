package relay

import (
	"bytes"
	"testing"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

func FuzzHandshake(f *testing.F) {
	f.Add([]byte("db:7411"), true, false)
	f.Add([]byte(Magic+"\xff\xff\xff\xff"), false, true)
	f.Add([]byte{}, false, false)
	f.Add(make([]byte, kv.AddressBytesMax+1), true, true)
	f.Fuzz(func(t *testing.T, input []byte, forwarded, plain bool) {
		_, _, _, _ = ReadRequest(bytes.NewReader(input))
		_ = readVerdict(bytes.NewReader(input))

		var b bytes.Buffer
		want := Request{string(input), forwarded, plain}
		_ = send(&b, Magic, wire.AppendToken(wire.AppendHead(nil, 0), "u", "t"), want.encode())
		b.WriteString("next")
		got, user, token, err := ReadRequest(&b)
		if valid := len(input) > 0 && len(input) <= kv.AddressBytesMax; valid != (err == nil) {
			t.Fatalf("an address of %d bytes: %v", len(input), err)
		} else if valid && (got != want || user != "u" || token != "t" || b.String() != "next") {
			t.Errorf("%+v reads as %+v from %s:%s, and leaves %q", want, got, user, token, &b)
		}
	})
}
