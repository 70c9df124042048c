package sim

import (
	"strings"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

func verdictMutants() []MutantCase {
	return []MutantCase{{Mutant: invariant.VerdictQuoted, Scenarios: []string{"general"}, Seeds: 5}}
}

// judgeVerdict checks that an error for an unknown outcome neither says that nothing happened nor
// advises repeating the write.
func (w *World) judgeVerdict(c *client, err *kv.Error) {
	if err == nil || err.Kind != kv.Ambiguous {
		return
	}
	for _, claim := range []string{
		"no effect", "nothing was", "not executed", "was not applied", "never will", "try again", "retry ",
	} {
		if strings.Contains(err.Message, claim) {
			w.violate("an unknown outcome claims nothing", "", "client %d was told: %v", c.id, err)
		}
	}
}
