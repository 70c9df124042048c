package cli

import (
	"fmt"
	"io"

	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/terminal"
)

// screenful limits a listing at the prompt to the rows that fit on the screen.
type screenful struct {
	rows   int    // 0 means no limit
	remedy string // how to list all rows
}

// listings names the commands whose rows may be left out. The others report what they did, or follow
// changes.
const listings = "scan, list, history, keyspace list, lease list, user list, members, partitions, txs, locks, " +
	"clients, slow, operators, events"

// screenful returns the limit of this line. Output for a file or a pipe has none.
func (l commandLine) screenful() screenful {
	const (
		rowsMin    = 20
		otherLines = 4 // the header, the notice, the time and the next prompt
	)
	a := l.c.app
	chosen, remedy := l.has("limit"), "--limit 0"
	if l.cmd.Flags().Lookup("limit") == nil {
		chosen, remedy = l.has("output"), "-o table"
	}
	if a.mode != modePrompt || !a.outTTY || a.out == io.Discard || !l.is(listings) || chosen || l.has("follow") {
		return screenful{}
	}
	return screenful{rows: max(terminal.Height()-otherLines, rowsMin), remedy: remedy}
}

// noteOmitted tells the user about the rows that a list has left out.
func (s screenful) noteOmitted(c *invocation, l *output.List) {
	if n := l.Omitted(); n > 0 {
		c.printNotice(fmt.Sprintf("%s not shown: add %s to list all", plural(int64(n), "more row"), s.remedy))
	}
}
