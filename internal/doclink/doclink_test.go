package doclink

import (
	"slices"
	"testing"
)

func TestLinks(t *testing.T) {
	text := "[a](a.md), [`b`](../b.md#part), ![c](c.png \"title\"), [d](#here), [e](https://example.com/e.md#part)\n" +
		"f(x) and `g[i](x)`\n```go\nh[i](x)\n```\n[design](design)\n"
	want := []Link{{"manual/a.md", ""}, {"b.md", "part"}, {"manual/c.png", ""}, {"manual/page.md", "here"}, {"manual/design", ""}}
	if got := Links("manual/page.md", text); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestAnchors(t *testing.T) {
	text := "# etcd's API\n## E. Locks, leases\n```sh\n# a comment\n```\n### `--dead-after` and [_leases](a.md)\n## Limits\n## Limits\n#hashtag\n"
	want := []string{"etcds-api", "e-locks-leases", "--dead-after-and-_leases", "limits", "limits-1"}
	if got := Anchors(text); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
