// Command sametokens checks that the Go files in the working tree differ from those of a commit
// only in comments and formatting. Run it from the module root:
//
//	go run ./test/sametokens COMMIT
//
// It compares the token streams of all changed Go files. Comments that affect the build count as
// tokens: compiler directives, and every comment in a file that uses cgo. Adding, deleting or
// renaming a Go file is a difference. Other changed files are listed, but not compared.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/scanner"
	"go/token"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: sametokens COMMIT, or make same-tokens OLD=COMMIT")
		os.Exit(2)
	}
	if err := run(os.Stdout, ".", os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "sametokens:", err)
		os.Exit(1)
	}
}

// run compares the working tree in dir with commit, and writes a report to out.
func run(out io.Writer, dir, commit string) error {
	changed, err := git(dir, "diff", "--name-only", "--no-renames", "-z", "--end-of-options", commit, "--")
	if err != nil {
		return err
	}
	untracked, err := git(dir, "ls-files", "--others", "--exclude-standard", "-z")
	if err != nil {
		return err
	}
	same, different := 0, 0
	for _, name := range strings.FieldsFunc(string(changed)+string(untracked), func(r rune) bool { return r == 0 }) {
		if filepath.Ext(name) != ".go" {
			fmt.Fprintf(out, "%s: not a Go file, not compared\n", name)
		} else if err := compareFile(dir, commit, name); err != nil {
			fmt.Fprintf(out, "%s: %v\n", name, err)
			different++
		} else {
			same++
		}
	}
	if different > 0 {
		return fmt.Errorf("%d of %d changed Go files differ in more than comments", different, same+different)
	}
	fmt.Fprintf(out, "%d changed Go files differ only in comments and formatting\n", same)
	return nil
}

func git(dir string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.Command("git", args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("git %s: %w: %s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out, nil
}

func compareFile(dir, commit, name string) error {
	before, err := git(dir, "show", commit+":"+name)
	if err != nil {
		return err
	}
	after, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return err
	}
	return compare(before, after)
}

// compare returns an error that describes the first token in which two Go sources differ.
func compare(before, after []byte) error {
	a, errBefore := scan(before)
	b, errAfter := scan(after)
	if err := errors.Join(errBefore, errAfter); err != nil {
		return err
	}
	for i := range min(len(a), len(b)) { // both end in EOF, so a difference in length shows up here
		if a[i].text != b[i].text {
			return fmt.Errorf("line %d: %s became %s", b[i].line, a[i].text, b[i].text)
		}
	}
	return nil
}

// lexeme is one token of a source file.
type lexeme struct {
	kind token.Token
	text string
	line int
}

var directive = regexp.MustCompile(`^(//go:|//export |//line |/\*line )`)

// scan returns the tokens of src that affect the build, followed by EOF.
func scan(src []byte) ([]lexeme, error) {
	var s scanner.Scanner
	var errs scanner.ErrorList
	var all []lexeme
	file := token.NewFileSet().AddFile("", -1, len(src))
	s.Init(file, src, errs.Add, scanner.ScanComments)
	cgo, inImport := false, false
	for kind := token.ILLEGAL; kind != token.EOF; {
		var pos token.Pos
		var text string
		pos, kind, text = s.Scan()
		switch {
		case kind == token.SEMICOLON || text == "": // a newline and ";" are the same token
			text = kind.String()
		case kind.IsKeyword():
			inImport = kind == token.IMPORT
		case inImport && text == `"C"`:
			cgo = true
		}
		all = append(all, lexeme{kind, text, file.Line(pos)})
	}
	return slices.DeleteFunc(all, func(l lexeme) bool {
		return l.kind == token.COMMENT && !cgo && !directive.MatchString(l.text)
	}), errs.Err()
}
