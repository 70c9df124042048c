// Package terminal implements the prompt's line editor.
//
//	keyboard ──► paste filter ──► liner ──► a line
//	                  └─► further pasted lines, offered one at a time until Enter
//
// Invariants:
//   - A pasted line end never runs a command, provided that the terminal supports bracketed paste.
//   - The keyboard is read only while a line is being edited, so programs run by a command get all
//     input.
//   - The history file is appended to line by line, so concurrent prompts do not overwrite each
//     other's history.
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
	keyboard *keyboard // nil if the terminal does not support editing
	history  history
	lost     error // first error from saving the history
}

// Open takes over the terminal until Close. It saves the history in historyPath, unless that is
// empty.
func Open(historyPath string, complete func(line string, pos int) (head string, list []string, tail string)) (*Editor, error) {
	e := &Editor{history: history(historyPath)}
	stdin := os.Stdin
	if liner.TerminalSupported() {
		var err error
		if e.keyboard, err = newKeyboard(stdin); err != nil {
			return nil, err
		}
		os.Stdin = e.keyboard.typed // liner reads only os.Stdin, and sets modes by descriptor number
		fmt.Print(markPastes)
	}
	e.state = liner.NewLiner()
	os.Stdin = stdin
	e.state.SetCtrlCAborts(true)
	e.state.SetTabCompletionStyle(liner.TabPrints)
	e.state.SetWordCompleter(complete)
	lines, _ := e.history.load() // treat an unreadable history as empty
	for _, line := range lines {
		e.state.AppendHistory(line)
	}
	return e, nil
}

// ReadLine shows the prompt and reads a line, prefilled with the next pasted line if one is queued.
// It returns shell.ErrInterrupted for Ctrl-C.
func (e *Editor) ReadLine(prompt string) (line string, err error) {
	if k := e.keyboard; k == nil {
		line, err = e.state.Prompt(prompt)
	} else {
		if n := len(k.filter.waiting); n > 0 {
			fmt.Fprintf(os.Stderr, "(pasted, %d left: Enter runs this line, Ctrl-C discards all)\n", n)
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

// Remember adds a line to the editor's history and to the history file.
func (e *Editor) Remember(line string) {
	e.state.AppendHistory(line)
	e.lost = cmp.Or(e.lost, e.history.add(line))
}

// Close restores the terminal. It returns an error if the history could not be saved.
func (e *Editor) Close() error {
	if e.keyboard != nil {
		fmt.Print(markNoPastes)
		e.keyboard.close()
	}
	return errors.Join(e.state.Close(), e.lost)
}
