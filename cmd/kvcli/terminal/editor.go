// Package terminal is the line editor of the prompt.
//
//	keyboard ──► paste filter ──► liner ──► a line
//	                  └─► further pasted lines: each is offered, and waits for Enter
//
// Invariants:
//   - No line end that was pasted runs a line, if the terminal marks what is pasted (bracketed paste).
//   - The keyboard is read only while a line is typed: programs that a command runs have it for themselves.
//   - The history is added to line by line, so that prompts which run at the same time keep each other's.
package terminal

import (
	"cmp"
	"errors"
	"fmt"
	"os"

	"github.com/peterh/liner"

	"github.com/kvd-db/kvd/cmd/kvcli/shell"
)

// Editor implements shell.Terminal on standard input and output.
type Editor struct {
	state    *liner.State
	keyboard *keyboard // nil: the terminal is too simple for editing, and liner reads whole lines
	history  history
	lost     error // why a line could not be kept
}

// Open takes over the terminal until Close. The history is kept in a file, unless its path is "".
func Open(historyPath string, complete func(line string, pos int) (head string, list []string, tail string)) (*Editor, error) {
	e := &Editor{history: history(historyPath)}
	stdin := os.Stdin
	if liner.TerminalSupported() {
		var err error
		if e.keyboard, err = newKeyboard(stdin); err != nil {
			return nil, err
		}
		os.Stdin = e.keyboard.typed // liner takes no other reader; it sets modes by the number of the descriptor
		fmt.Print(markPastes)
	}
	e.state = liner.NewLiner()
	os.Stdin = stdin
	e.state.SetCtrlCAborts(true)
	e.state.SetTabCompletionStyle(liner.TabPrints)
	e.state.SetWordCompleter(complete)
	lines, _ := e.history.load() // a history that cannot be read is as good as none
	for _, line := range lines {
		e.state.AppendHistory(line)
	}
	return e, nil
}

// ReadLine implements shell.Terminal.
func (e *Editor) ReadLine(prompt string) (line string, err error) {
	if k := e.keyboard; k == nil {
		line, err = e.state.Prompt(prompt)
	} else {
		if n := len(k.filter.waiting); n > 0 {
			fmt.Fprintf(os.Stderr, "(pasted, %d left: Enter runs this line, Ctrl-C drops all)\n", n)
		}
		offered := k.filter.next()
		k.listen(func() { line, err = e.state.PromptWithSuggestion(prompt, offered, -1) })
		if err != nil {
			k.filter.waiting = nil
		}
	}
	if errors.Is(err, liner.ErrPromptAborted) {
		return "", shell.ErrInterrupted
	}
	return line, err
}

// Remember implements shell.Terminal.
func (e *Editor) Remember(line string) {
	e.state.AppendHistory(line)
	e.lost = cmp.Or(e.lost, e.history.add(line))
}

// Close gives the terminal back. It fails if the history could not be kept.
func (e *Editor) Close() error {
	if e.keyboard != nil {
		fmt.Print(markNoPastes)
		e.keyboard.close()
	}
	return errors.Join(e.state.Close(), e.lost)
}
