package readme

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/cluster"
)

// TestSecurityPage runs what docs/security.md shows.
func TestSecurityPage(t *testing.T) {
	text, s := page(t, "docs/security.md")
	named, to := Addresses(text), map[string]string{}
	for i, free := range cluster.FreeAddresses(t, len(named)) {
		to[named[i]] = free
	}
	text = Moved(text, to, s.dir)
	token := ""
	for _, l := range Script(text) {
		if s.run(l); strings.HasSuffix(l.Command, "user token admin") {
			token = strings.TrimSpace(s.printed)
		}
	}
	if token == "" || len(s.processes) != 3 {
		t.Error("the page makes no token, or not three nodes: is the test looking at the right document?")
	}
	for _, p := range s.processes {
		p.stop(t)
	}
}
