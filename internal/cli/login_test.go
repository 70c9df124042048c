package cli

import (
	"strings"
	"testing"
)

func TestWithoutToken(t *testing.T) {
	got := strings.Join(withoutToken(strings.Fields("kvcli --token s3cret bench --token=s3cret --token-file f")), " ")
	if want := "kvcli --token ... bench --token=... --token-file f"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
