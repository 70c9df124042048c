package transfer

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// This file reads records that are inside a wrapper object, as in {"total": 2, "items": [...]}.

// wrapperDepthMax limits the search for records, which parses each level again.
const wrapperDepthMax = 4

// contents is what an array holds, in ascending order of the likelihood that it has a wrapper's records.
type contents int

const (
	holdsValues contents = iota // strings, numbers and the like
	holdsNothing
	holdsRows // arrays
	holdsObjects
	holdsPairs
)

// candidate is an array that may have the records of a wrapper.
type candidate struct {
	path  string
	holds contents
	first fields // its first object, if any
}

func candidateOf(path string, array []byte) candidate {
	var elements []json.RawMessage
	_ = json.Unmarshal(array, &elements) // the text is a valid array
	c := candidate{path: path}
	if len(elements) == 0 {
		c.holds = holdsNothing
	}
	for _, text := range elements {
		switch text[0] {
		case 'n': // the first element other than null decides
			continue
		case '[':
			c.holds = holdsRows
		case '{':
			_ = json.Unmarshal(text, &c.first) // the text is a valid object
			if c.holds = holdsObjects; !c.first.isMap() {
				c.holds = holdsPairs
			}
		}
		break
	}
	return c
}

// recordsIn returns the array in f that is most likely to have records. It holds values if there is none.
// A map whose values are records has the same array in several of them, so such arrays count only if
// they hold pairs.
func recordsIn(f fields, depth int) (best candidate) {
	var candidates []candidate
	below := map[string]string{} // for the path of a nested array, its path within its member
	members := map[string]int{}  // for the latter, the number of members that have it
	for _, name := range slices.Sorted(maps.Keys(f)) {
		switch text := f[name]; {
		case text[0] == '[':
			candidates = append(candidates, candidateOf(name, text))
		case text[0] == '{' && depth > 1:
			var inner fields
			_ = json.Unmarshal(text, &inner) // the text is a valid object
			if c := recordsIn(inner, depth-1); c.holds != holdsValues {
				members[c.path]++
				below[name+"."+c.path] = c.path
				c.path = name + "." + c.path
				candidates = append(candidates, c)
			}
		}
	}
	for _, c := range candidates {
		if c.holds > best.holds && (c.holds == holdsPairs || members[below[c.path]] < 2) {
			best = c
		}
	}
	return best
}

// wrapperHint returns the advice for an object that is no pair or record, if it may wrap them.
func wrapperHint(f fields) string {
	if c := recordsIn(f, wrapperDepthMax); c.holds >= holdsObjects {
		return fmt.Sprintf("; if the array in it holds the records, pass --records %.80q", c.path)
	}
	return ""
}

// checkSingle fails if a file's only object, which would be read as a map or a record, may be a wrapper.
func (o JSONOptions) checkSingle(f fields) error {
	const asMap = "--dialect map to store each field under its name"
	switch c := recordsIn(f, wrapperDepthMax); {
	case o.KeyField != "":
		if c.first.at(o.KeyField) != nil && f.at(o.KeyField) != nil {
			return fmt.Errorf("both the file's only object and the objects in its field %.80[1]q have the key field: pass --records %.80[1]q to import those, "+
				"or enclose the file in [ ] to import it as one record", c.path)
		}
	case c.holds == holdsNothing:
		return fmt.Errorf("the file is one object, whose field %.80[1]q holds an empty array: pass --records %.80[1]q if that is the list of records, or %[2]s", c.path, asMap)
	case c.holds == holdsRows:
		return fmt.Errorf("the file is one object, whose field %.80q holds an array of arrays: convert them to CSV if they are the rows of a table, or pass %s", c.path, asMap)
	case c.holds >= holdsObjects:
		return fmt.Errorf("the file is one object, whose field %.80[1]q holds an array of objects: pass --records %.80[1]q to import those, or %[2]s", c.path, asMap)
	case f.hasColumns(wrapperDepthMax, true):
		return fmt.Errorf("the file is one object, whose arrays may be the columns of a table, such as its keys and its "+
			"values: convert them to CSV or to pairs if so, or pass %s", asMap)
	}
	return nil
}

// hasColumns reports whether f, or an object in it, has arrays that are named keys and values. If f is
// all that the file holds, it also suffices that its members are arrays of one length.
func (f fields) hasColumns(depth int, whole bool) bool {
	lengths, arrays, named := map[int]bool{}, 0, map[string]bool{}
	for name, text := range f {
		var elements []json.RawMessage
		var inner fields
		switch {
		case text[0] == '[' && json.Unmarshal(text, &elements) == nil:
			arrays++
			lengths[len(elements)] = true
			named[strings.TrimSuffix(strings.ToLower(name), "s")] = true
		case text[0] == '{' && depth > 1 && json.Unmarshal(text, &inner) == nil:
			if inner.hasColumns(depth-1, whole && len(f) == 1) {
				return true
			}
		}
	}
	return named["key"] && named["value"] || whole && arrays > 1 && arrays == len(f) && len(lengths) == 1
}

// wrapperSplitter returns the objects in one array of each wrapper, so the array may have any size.
type wrapperSplitter struct {
	objectSplitter
	path  string
	check func(wrapper fields) error // gets each complete wrapper, without its records

	wrapper []byte
	text    stringTracker
	name    [2]int   // the bounds of the last string in wrapper
	open    []string // for each open bracket, the prefix of its members' paths
	found   bool     // the wrapper has the array
}

// noPath replaces the paths that cannot lead to the records.
const noPath = "\x00"

func newWrapperSplitter(in *bufio.Reader, path string, check func(fields) error) *wrapperSplitter {
	return &wrapperSplitter{objectSplitter: objectSplitter{in: in, line: 1}, path: path, check: check}
}

// next returns the next record and its first line number.
func (s *wrapperSplitter) next() (object []byte, line int, err error) {
	for err == nil {
		var b byte
		switch b, err = s.readByte(); {
		case err == io.EOF && len(s.open) > 0:
			err = errCutOff
		case err != nil:
		case (s.inArray || len(s.open) == 0) && strings.IndexByte(" \t\r\n", b) >= 0, s.inArray && b == ',':
		case s.inArray && b == '{':
			line, s.object = s.line, append(s.object[:0], b)
			_, err = s.read()
			return s.object, line, err
		case s.inArray && b != ']', len(s.open) == 0 && b != '{':
			err = fmt.Errorf("found %q where an object was expected: --records needs an object with an array of objects", b)
		default:
			s.inArray = false
			err = s.add(b)
		}
	}
	return nil, s.line, err
}

// add processes a byte of the wrapper itself.
func (s *wrapperSplitter) add(b byte) error {
	if s.wrapper = append(s.wrapper, b); len(s.wrapper) > LineBytesMax {
		return fmt.Errorf("%w, apart from the array %.80q", errLongLine, s.path)
	}
	if !s.text.inString && b == '"' {
		s.name[0] = len(s.wrapper) - 1
	}
	switch {
	case s.text.contains(b):
		s.name[1] = len(s.wrapper)
	case b == '{' && len(s.open) == 0:
		s.open = append(s.open, "")
	case b == '{', b == '[':
		path := s.memberPath()
		if s.inArray = b == '[' && path == s.path; s.inArray {
			s.found = true
		}
		if b == '[' || !strings.HasPrefix(s.path, path+".") {
			path = noPath
		}
		if s.open = append(s.open, path+"."); len(s.open) > nestingMax {
			return fmt.Errorf("the object is nested more than %d levels deep", nestingMax)
		}
	case b == '}', b == ']':
		if s.open = s.open[:len(s.open)-1]; len(s.open) == 0 {
			return s.finish()
		}
	}
	return nil
}

// nestingMax is the limit of package json.
const nestingMax = 10000

// memberPath returns the path of the member whose value begins here.
func (s *wrapperSplitter) memberPath() string {
	var name string
	prefix := s.open[len(s.open)-1]
	if strings.HasPrefix(prefix, noPath) || json.Unmarshal(s.wrapper[s.name[0]:s.name[1]], &name) != nil {
		return noPath
	}
	return prefix + name
}

func (s *wrapperSplitter) finish() error {
	f, err := parseFields(s.wrapper)
	if err != nil {
		return err
	}
	if !s.found {
		return fmt.Errorf("--records %.80q names no array; the object has the fields %v%s", s.path, f, wrapperHint(f))
	}
	s.wrapper, s.name, s.found = s.wrapper[:0], [2]int{}, false
	return s.check(f)
}
