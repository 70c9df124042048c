package terminal

import (
	"bytes"
	"strconv"
	"strings"
	"unicode/utf8"
)

// These are the keystrokes that liner understands.
const (
	keyHome, keyEnd           = "\x01", "\x05"
	keyLeft, keyRight         = "\x02", "\x06"
	keyUp, keyDown            = "\x10", "\x0e"
	keyWordLeft, keyWordRight = "\x1bb", "\x1bf"
	keyDelete, keyDeleteWord  = "\x1b[3~", "\x1bd"
	keyEraseWord, keyEraseAll = "\x17", "\x15"
	keyInterrupt, keyEOF      = "\x03", "\x04"
	keyNothing                = "\x00" // only ends a search or a completion
	escape                    = "\x1b"
)

// directPasteBytesMax is the size up to which a paste of one line is passed on as keystrokes, which
// also works in a search of the history. liner redraws the whole line as keystrokes arrive.
const directPasteBytesMax = 256

// key is a keystroke for liner, or else a paste that the editor must insert.
type key struct{ stroke, paste string }

// decoder splits terminal input into keys. Terminals encode a key in many ways, and liner would
// insert the tail of an encoding that it does not know into the line.
type decoder struct {
	pasting bool
	pasted  bool   // the last key was a paste, which may have ended its line
	paused  bool   // the input paused after a lone ESC
	held    []byte // an incomplete character, escape sequence or paste
	keys    []key  // decoded and not yet consumed
}

// take decodes the bytes of one read.
func (d *decoder) take(in []byte) {
	for _, b := range in {
		if d.paused && b != '[' && b != 'O' { // it was the Escape key
			d.held = nil
		}
		d.paused = false
		d.held = append(d.held, b)
		for len(d.held) > 0 && d.decode() {
		}
	}
	d.paused = !d.pasting && string(d.held) == escape
	if d.paused {
		d.keys = append(d.keys, key{stroke: keyNothing})
	}
}

// decode consumes the first key in d.held, and reports whether that key was complete.
func (d *decoder) decode() bool {
	var k key
	n := 1
	switch b := d.held[0]; {
	case d.pasting:
		text, ended := bytes.CutSuffix(d.held, []byte(pasteEnds))
		if !ended {
			return false
		}
		k = pastedKey(string(text), d.pasted)
		n = len(d.held)
		d.pasting = false
	case b == escape[0]:
		n = sequenceLength(d.held)
		if n == 0 {
			return false
		}
		sequence := string(d.held[:n])
		k.stroke = strokeOf(sequence[1:])
		d.pasting = strings.HasSuffix(sequence, pasteBegins)
	case b < utf8.RuneSelf:
		k.stroke = string(rune(b))
	case !utf8.FullRune(d.held):
		return false
	default:
		_, n = utf8.DecodeRune(d.held)
		k.stroke = toSymbols(string(d.held[:n]))
	}
	d.held = d.held[n:]
	if k != (key{}) {
		d.keys = append(d.keys, k)
		d.pasted = k.paste != ""
	}
	return true
}

func pastedKey(text string, afterPaste bool) key {
	if !strings.Contains(text, "\n") { // most terminals send each pasted LF as CR
		text = strings.ReplaceAll(text, "\r", "\n")
	}
	if afterPaste || len(text) > directPasteBytesMax || strings.Contains(text, "\n") {
		return key{paste: text}
	}
	return key{stroke: toSymbols(text)}
}

// sequenceLength returns the length of the escape sequence that begins s, or 0 if it is incomplete.
func sequenceLength(s []byte) int {
	start := 1
	if len(s) > 1 && s[1] == escape[0] { // Alt as a prefix
		start++
	}
	switch {
	case len(s) == start:
		return 0
	case strings.IndexByte("bdfy\b\x7f", s[start]) >= 0:
		return start + 1
	case s[start] != '[' && s[start] != 'O':
		return 1
	}
	for i := start + 1; i < len(s); i++ {
		switch b := s[i]; {
		case b < ' ' || b > '~' || i > 64: // malformed; Enter and Ctrl-C must still work
			return i
		case b == '[' && i == start+1: // a function key of the Linux console
		case b >= '@' || b == '$':
			return i + 1
		}
	}
	return 0
}

// strokes maps an escape sequence, without its introducer and modifiers, to its keystroke and to its
// keystroke with Ctrl or Alt.
var strokes = map[string][2]string{
	"A": {keyUp, keyUp}, "B": {keyDown, keyDown}, "C": {keyRight, keyWordRight}, "D": {keyLeft, keyWordLeft},
	"c": {keyWordRight, keyWordRight}, "d": {keyWordLeft, keyWordLeft},
	"H": {keyHome, keyHome}, "1": {keyHome, keyHome}, "7": {keyHome, keyHome},
	"F": {keyEnd, keyEnd}, "4": {keyEnd, keyEnd}, "8": {keyEnd, keyEnd},
	"3": {keyDelete, keyDeleteWord},
}

// strokeOf returns the keystroke for the bytes that follow ESC, or "" for a key without a function.
func strokeOf(s string) string {
	s, alt := strings.CutPrefix(s, escape)
	switch s {
	case "", "[", "O":
		return ""
	case "b", "d", "f", "y":
		return escape + s
	case "\b", "\x7f":
		return keyEraseWord
	case "OM": // Enter on the keypad
		return "\r"
	}
	final := s[len(s)-1:]
	if final < "@" && final != "$" { // malformed
		return ""
	}
	name, modifier, both := strings.Cut(s[1:len(s)-1], ";")
	if name != "[" && !strings.Contains("~^$@", final) {
		if !both {
			modifier = name
		}
		name = final
	}
	const shift = 2
	if m, _ := strconv.Atoi(modifier); alt || m > shift || final == "^" {
		return strokes[name][1]
	}
	return strokes[name][0]
}
