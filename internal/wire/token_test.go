package wire

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"
)

func TestTokenOfCall(t *testing.T) {
	for header, want := range map[string]string{
		"Bearer s3cret": "/s3cret", "bearer app:s3cret": "app/s3cret", "Bearer system:app:s3cret": "system:app/s3cret", "Basic YXBwOnMzY3JldA==": "app/s3cret",
		"s3cret": "", "Bearer ": "", "Bearer s3cret:": "", "Bearer s3cret x": "", "Basic s3cret!": "", "Bearer " + strings.Repeat("s3cret", 100): "",
	} {
		user, token, err := TokenOfCall(metadata.NewIncomingContext(t.Context(), metadata.Pairs(TokenHeader, header)))
		if err == nil && user+"/"+token != want || err != nil && (want != "" || strings.Contains(err.Message, "s3cret")) {
			t.Errorf("%.40q: %q %q %v, want %q", header, user, token, err, want)
		}
	}
}

func FuzzFirstBatch(f *testing.F) {
	batch := AppendToken(AppendHead(nil, 0), "app", "s3cret")
	f.Add(append([]byte{0, 0, 0, byte(len(batch))}, batch...))
	f.Add(append([]byte{0, 0, 16, 0}, make([]byte, 4096)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		batch, _ := ReadFirstBatch(bytes.NewReader(b))
		if len(batch) > FirstBatchBytesMax {
			t.Fatalf("%d bytes were taken", len(batch))
		}
		user, token, err := TokenOfBatch(batch)
		if err != nil || token == "" {
			return
		}
		if u, k, err := TokenOfBatch(AppendToken(AppendHead(nil, 0), user, token)); u != user || k != token || err != nil {
			t.Fatalf("%q %q came back as %q %q %v", user, token, u, k, err)
		}
	})
}
