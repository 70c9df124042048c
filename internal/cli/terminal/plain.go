package terminal

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/mattn/go-runewidth"
	"github.com/peterh/liner"
)

// readPlain reads a line on a terminal that is too simple or too narrow for liner. It offers the
// kernel's editing keys, without the kernel's limit on the length of a line.
func (e *Editor) readPlain(prompt, offered string) (string, error) {
	var line []byte
	echo := func(text string) {
		if e.echoes {
			fmt.Print(text)
		}
	}
	insert := func(text string) {
		line = append(line, text...)
		echo(text)
	}
	truncate := func(n int) {
		echo(strings.Repeat("\b \b", runewidth.StringWidth(string(line[n:]))))
		line = line[:n]
	}
	fmt.Print(prompt)
	insert(offered)
	for {
		k, err := e.keyboard.next()
		if err != nil {
			return "", err
		}
		switch k.stroke {
		case "":
			insert(e.insertion(string(line), k.paste))
		case "\r", "\n":
			echo("\n")
			return string(line), nil
		case keyInterrupt:
			echo("^C\n")
			return "", liner.ErrPromptAborted
		case keyEOF:
			if len(line) == 0 {
				return "", io.EOF
			}
		case "\b", "\x7f":
			_, n := utf8.DecodeLastRune(line)
			truncate(len(line) - n)
		case keyEraseWord:
			truncate(bytes.LastIndexByte(bytes.TrimRight(line, " "), ' ') + 1)
		case keyEraseAll:
			truncate(0)
		case keyHome, keyEnd, keyLeft, keyRight, keyUp, keyDown, keyWordLeft, keyWordRight, keyDelete, keyDeleteWord:
			echo("\n(this terminal is too simple or too narrow for that key: use Backspace)\n" + prompt + string(line))
		case keyNothing:
		default:
			insert(toSymbols(fromSymbols(k.stroke)))
		}
	}
}
