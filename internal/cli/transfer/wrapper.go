package transfer

import (
	"encoding/json"
	"fmt"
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
			c.holds = holdsObjects
			if !c.first.isMap() {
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

// scanWrapper passes the records of the next wrapper to visit, and then checks the rest of it.
func (d *decoder) scanWrapper(s *scanner, visit visitor) error {
	found := false
	var below func(prefix string) ([]byte, int, error)
	below = func(prefix string) ([]byte, int, error) {
		return s.envelope(func(name string, _ []byte) (substitute []byte, err error) {
			switch path, kind := prefix+name, s.tokens.PeekKind(); {
			case kind == '[' && path == d.Records:
				found = true
				substitute, err = s.stream(visit)
			case kind == '{' && strings.HasPrefix(d.Records, path+"."):
				substitute, _, err = below(path + ".")
			}
			return substitute, err
		})
	}
	wrapper, _, err := below("")
	if err != nil {
		return err
	}
	f, err := parseFields(wrapper)
	if err != nil {
		return err
	}
	if !found {
		return fmt.Errorf("--records %.80q names no array; the object has the fields %v%s", d.Records, f, wrapperHint(f))
	}
	return d.checkWrapper(f)
}
