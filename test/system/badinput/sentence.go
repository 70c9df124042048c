package badinput

import (
	"fmt"
	"strings"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// jargon lists implementation details that must not appear in an error message for users.
var jargon = []string{"rpc error", "code =", "panic", "goroutine", "nil pointer", "%!", "context deadline exceeded", "0x0"}

// judge checks that a command exited with the given code, and that its error message contains all
// the words.
func judge(r cluster.Result, code int, words ...string) error {
	if r.Code != code {
		return fmt.Errorf("exit code %d is wanted, with a sentence about %q:\n%s", code, words, r)
	}
	return judgeSentence(r.Stderr, words...)
}

// judgeSentence checks that the last line of standard error starts with the program's name,
// contains all the words, and contains no jargon.
func judgeSentence(said string, words ...string) error {
	lines := strings.Split(strings.TrimRight(said, "\n"), "\n")
	last := lines[len(lines)-1]
	if !strings.HasPrefix(last, "kvd: ") && !strings.HasPrefix(last, "kvcli: ") {
		return fmt.Errorf("the last line does not say who speaks:\n%s", said)
	}
	for _, w := range words {
		if !strings.Contains(last, w) {
			return fmt.Errorf("the sentence does not say %q:\n%s", w, said)
		}
	}
	for _, j := range jargon {
		if strings.Contains(last, j) {
			return fmt.Errorf("the sentence speaks of %q:\n%s", j, said)
		}
	}
	return nil
}
