// Package terminal implements the prompt's line editor.
//
//	keyboard ──► decoder ──► liner, or readPlain ──► a line
//	                            └─► further pasted lines, offered one at a time until Enter
//
// Invariants:
//   - A pasted line end never runs a command, and pasted bytes reach the command unchanged, provided
//     that the terminal supports bracketed paste. The exception is CR in a paste without LF, which
//     is how most terminals send LF.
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
	"slices"
	"strings"

	"github.com/peterh/liner"
	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/internal/cli/shell"
)

// Editor implements shell.Terminal on standard input and output.
type Editor struct{ *editor }

// editor is separate from Editor, which must stay comparable.
type editor struct {
	state    *liner.State
	width    int // of the terminal, when liner last measured it
	keyboard *keyboard
	endInput *os.File // closing it makes keyboard.ended readable
	complete liner.WordCompleter
	waiting  []string     // queued pasted lines
	ended    string       // the current line, if its end was pasted too; a further paste starts a new line
	echoes   bool         // false if the other end shows the input, as an editor's shell window does
	original unix.Termios // the mode before Open
	restore  func() error
	history  history
	recent   []string // the lines in liner's history
	lost     error    // first error from saving the history
}

// Open takes over the terminal until Close. It saves the history in historyPath, unless that is
// empty.
func Open(
	historyPath string, complete func(line string, pos int) (head string, list []string, tail string),
) (_ *Editor, err error) {
	e := &Editor{&editor{history: history(historyPath), complete: complete}}
	var ended *os.File
	if ended, e.endInput, err = os.Pipe(); err != nil {
		return nil, err
	}
	if e.keyboard, err = newKeyboard(os.Stdin, ended); err != nil {
		return nil, errors.Join(err, ended.Close(), e.endInput.Close())
	}
	restoreMode, err := changeMode(func(m *unix.Termios) {
		e.original = *m
		e.echoes = m.Lflag&unix.ECHO != 0
		unbuffered(m)
	})
	if err != nil {
		e.closePipes()
		return nil, err
	}
	e.recent, _ = e.history.load() // treat an unreadable history as empty
	e.restore = restoreMode
	if liner.TerminalSupported() {
		restoreWidth := assumeWidth()
		e.startLiner()
		fmt.Print(markPastes)
		e.restore = func() error {
			defer fmt.Print(markNoPastes) // last, because output may be blocked
			restoreWidth()
			return errors.Join(e.state.Close(), restoreMode())
		}
	}
	return e, nil
}

func (e *Editor) startLiner() {
	if e.state != nil {
		_ = e.state.Close() // it never fails
	}
	stdin := os.Stdin
	os.Stdin = e.keyboard.typed // liner reads only os.Stdin, and sets modes by descriptor number
	e.state = liner.NewLiner()
	e.width = columns()
	os.Stdin = stdin
	e.state.SetCtrlCAborts(true)
	e.state.SetBeep(false) // keyNothing would ring
	e.state.SetTabCompletionStyle(liner.TabPrints)
	e.state.SetWordCompleter(e.onTab)
	for _, line := range e.recent {
		e.state.AppendHistory(line)
	}
}

// ReadLine shows the prompt and reads a line, prefilled with the next pasted line if one is queued.
// It returns shell.ErrInterrupted for Ctrl-C.
func (e *Editor) ReadLine(prompt string) (line string, err error) {
	offered := ""
	e.ended = ""
	if n := len(e.waiting); n > 0 {
		fmt.Fprintf(os.Stderr, "(pasted, %d left: Enter runs this line, Ctrl-C discards all)\n", n)
		offered = toSymbols(e.waiting[0])
		e.waiting = e.waiting[1:]
	}
	if line, err = e.edit(prompt, offered); err != nil {
		e.waiting = nil
	}
	if errors.Is(err, liner.ErrPromptAborted) {
		return "", shell.ErrInterrupted
	}
	return fromSymbols(line), err
}

func (e *Editor) edit(prompt, offered string) (line string, err error) {
	// With fewer columns, liner falls back on the kernel's line editing.
	needed := len(prompt) + 10
	plain := e.state == nil || columns() < needed
	if !plain && e.width < needed { // liner does not notice that the terminal has grown
		e.startLiner()
	}
	restore, err := changeMode(func(m *unix.Termios) {
		unbuffered(m) // a program or a suspension may have reset the mode
		m.Lflag &^= unix.ECHO | unix.ISIG
		m.Iflag &^= unix.ICRNL | unix.IXON | unix.ISTRIP
	})
	if err != nil {
		return "", err
	}
	if plain {
		line, err = e.readPlain(prompt, offered)
	} else {
		line, err = e.readEdited(prompt, offered)
	}
	return line, cmp.Or(err, restore())
}

// readEdited reads a line with liner. Its search of the history takes a byte offset for an index of
// runes, and can panic on a match after non-ASCII text. That must not end an open transaction.
func (e *Editor) readEdited(prompt, offered string) (line string, err error) {
	var failure any
	e.keyboard.listen(func() {
		defer func() { failure = recover() }()
		line, err = e.state.PromptWithSuggestion(prompt, offered, -1)
	})
	e.width = columns()
	if failure == nil {
		return line, err
	}
	fmt.Fprintf(os.Stderr, "\nthe line editor failed, and the line was discarded (%v); if this was a search, use the up arrow instead\n", failure)
	fresh, err := newKeyboard(e.keyboard.in, e.keyboard.ended)
	if err != nil {
		return "", err
	}
	e.keyboard.close() // ends liner's reader
	e.keyboard = fresh
	e.startLiner()
	return "", liner.ErrPromptAborted
}

// completionsMax is the number of completions that liner lists without asking a question.
const completionsMax = 100

// onTab is liner's completer. It also inserts pastes, because no other hook sees the line.
func (e *Editor) onTab(line string, pos int) (head string, list []string, tail string) {
	runes := []rune(line)
	head, tail = string(runes[:pos]), string(runes[pos:])
	if before, ok := strings.CutSuffix(head, pasteSymbol); ok {
		return before, []string{e.insertion(before, e.keyboard.takePaste())}, tail
	}
	var start, rest string
	if e.complete != nil {
		start, list, rest = e.complete(line, pos)
	}
	if len(list) == 0 && openQuote(fromSymbols(head)) != "" { // typed, or pasted without brackets
		return head, []string{toSymbols("\t")}, tail
	}
	if len(list) > completionsMax {
		slices.Sort(list)
		list = slices.Delete(list, completionsMax-1, len(list)-1) // the last one limits the common prefix
	}
	for i := range list {
		list[i] = toSymbols(list[i])
	}
	return start, list, rest
}

// insertion returns the part of a paste to insert after head, and queues the further lines.
func (e *Editor) insertion(head, paste string) string {
	if head == e.ended {
		paste = "\n" + paste
	}
	first, rest := splitPaste(fromSymbols(head), paste)
	e.waiting = append(e.waiting, rest...)
	if first != paste && first != strings.TrimLeft(paste, "\r\n") {
		e.ended = head + toSymbols(first)
	}
	return toSymbols(first)
}

// Suspend gives the terminal its original mode, for a program that reads it, until resume is called.
func (e *Editor) Suspend() (resume func()) {
	mark := func(sequence string) {
		if e.state != nil {
			fmt.Print(sequence)
		}
	}
	mark(markNoPastes)
	restore, _ := changeMode(func(m *unix.Termios) { *m = e.original }) // the next ReadLine reports a broken terminal
	return func() {
		_ = restore()
		mark(markPastes)
	}
}

// Remember adds a line to the editor's history and to the history file.
func (e *Editor) Remember(line string) {
	line = toSymbols(line)
	if e.state != nil {
		e.state.AppendHistory(line)
		e.recent = append(e.recent[max(0, len(e.recent)-liner.HistoryLimit):], line)
	}
	e.lost = cmp.Or(e.lost, e.history.add(line))
}

// EndInput makes the current and all later calls of ReadLine return io.EOF. Any goroutine may call it.
func (e *Editor) EndInput() { _ = e.endInput.Close() } // it fails only if it is repeated

func (e *Editor) closePipes() {
	e.EndInput()
	_ = e.keyboard.ended.Close() // it has no data
	e.keyboard.close()
}

// Close restores the terminal. It returns an error if the history could not be saved.
func (e *Editor) Close() error {
	e.closePipes()
	return errors.Join(e.restore(), e.lost)
}
