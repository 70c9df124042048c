package httpapi

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/server/api"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// TestErrorTableIsCurrent generates the table in docs/build/api.md#errors by passing an error of
// each kind through both transports' conversions. Only the meanings are taken from the page.
func TestErrorTableIsCurrent(t *testing.T) {
	const (
		path   = "../../../docs/build/api.md"
		header = "| Kind | HTTP | gRPC | Meaning |\n|---|--:|---|---|\n"
	)
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	got := regexp.MustCompile(regexp.QuoteMeta(header) + `(\|.*\n)*`).FindString(string(page))
	want := header
	for _, kind := range slices.SortedFunc(maps.Keys(statuses), func(a, b kvpb.ErrorKind) int {
		return cmp.Or(cmp.Compare(statuses[a], statuses[b]), cmp.Compare(a, b))
	}) {
		meaning := regexp.MustCompile("(?m)^\\| `" + kindName(kind) + "` .*\\| (.+) \\|$").FindStringSubmatch(got)
		if meaning == nil {
			t.Fatalf("docs/build/api.md lacks the kind %s: add a row with its meaning", kindName(kind))
		}
		cause := errorOfKind(kind)
		body, code := describe(cause)
		want += fmt.Sprintf("| `%s` | %d | `%s` | %s |\n", body.Error.Kind, code, status.Code(api.Fail(cause)), meaning[1])
	}
	if *update {
		if err := os.WriteFile(path, []byte(strings.Replace(string(page), got, want, 1)), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got != want {
		t.Error("docs/build/api.md is out of date: run go test ./internal/server/httpapi -run TestErrorTable -update")
	}
}

func errorOfKind(kind kvpb.ErrorKind) error {
	switch kind {
	case kvpb.ErrorKind_ERROR_KIND_KEY_NOT_FOUND:
		return client.ErrNotFound
	case kvpb.ErrorKind_ERROR_KIND_FENCED:
		return &client.FencedError{}
	default:
		return &kv.Error{Kind: kv.Kind(kind)}
	}
}
