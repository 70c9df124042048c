package revision

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestAdmittedBytesAreGivenBackOnce: the limit of what is under way holds, whenever requests are canceled.
func TestAdmittedBytesAreGivenBackOnce(t *testing.T) {
	for steps := range 40 {
		w := newWorld(t, Options{})
		absent := kv.Compare{Keys: one("a"), Target: kv.CompareVersion}
		w.ask(then(put("a", "1")))
		id := w.ask(&kv.RevisionedRequest{Transaction: &kv.Transaction{Compares: []kv.Compare{absent}, Then: []kv.Operation{put("a", "2")}}})
		for range steps {
			w.step()
		}
		if _, done := w.answers[id]; !done {
			w.p.Cancel(id)
		}
		w.settle()
		if n := w.p.Load().CommitBytes; n != 0 {
			t.Fatalf("canceled after %d steps: %d bytes are admitted at the end", steps, n)
		}
	}
}
