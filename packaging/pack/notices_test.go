package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestNoticesFollowTheLinkedPackages(t *testing.T) {
	dir, tree := t.TempDir(), fstest.MapFS{}
	included := map[string]bool{"License.md": true, "NOTICE": true, "a/COPYING": true, "a/b/license.go": false, "c/NOTICE": true, "unused/LICENSE": false}
	for name := range included {
		tree[name] = &fstest.MapFile{Data: []byte("text of " + name)}
	}
	if err := os.CopyFS(dir, tree); err != nil {
		t.Fatal(err)
	}
	using := func(root string, packages ...string) program {
		return program{modules: map[module]source{{"example.com/m", "v1.0.0"}: {root, packages}}}
	}
	text, err := notices([]program{using(dir, dir+"/a/b"), using(dir, dir+"/c")})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range included {
		if got := strings.Contains(string(text), "example.com/m@v1.0.0/"+name+"\n\ntext of "+name); got != want {
			t.Errorf("%s is included: %v, want %v", name, got, want)
		}
	}
	if _, err := notices([]program{using(dir + "/c")}); err == nil {
		t.Error("a module without a license was accepted")
	}
}
