package literal

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"uuid"

	"github.com/kvd-db/kvd/internal/codec/tuples"
	"github.com/kvd-db/kvd/kv"
)

// IsTuple reports whether a word begins as a tuple does, with or without quoted text before it.
func IsTuple(word string) bool {
	if strings.HasPrefix(word, `"`) {
		n, _ := quotedLength(word)
		word = word[n:]
	}
	return strings.HasPrefix(word, "@(")
}

var errUnfinished = errors.New("the closing parenthesis is missing")

// parseTuple parses a word for which IsTuple holds. If partial is set, the word may end early, and
// the result is the prefix of all keys that continue it.
func parseTuple(word string, partial bool) (key []byte, err error) {
	p := tupleParser{rest: word}
	if word[0] == '"' {
		if key, err = p.quoted(); err != nil {
			return nil, err
		}
	}
	p.skip("@(")
	elements, err := p.elements()
	key = tuples.Append(key, elements...)
	switch {
	case partial && err == errUnfinished:
		return key[:len(key)-p.open], nil
	case err != nil:
		return nil, kv.Errorf(kv.Invalid, "%.100s is not a valid tuple: %v", word, err)
	case p.rest != "":
		return nil, kv.Errorf(kv.Invalid, "%.100s: there is text after the closing parenthesis", word)
	}
	return key, nil
}

// tupleParser consumes the text of a tuple. With errUnfinished, its methods return what they have read.
type tupleParser struct {
	rest string
	open int // nested tuples and strings that have not ended; the encoding ends each with one byte
}

// skip consumes white space, and then s if it follows.
func (p *tupleParser) skip(s string) (found bool) {
	p.rest, found = strings.CutPrefix(strings.TrimLeft(p.rest, " \t"), s)
	return found
}

// elements parses the rest of a tuple, through its closing parenthesis.
func (p *tupleParser) elements() (all []any, err error) {
	for !p.skip(")") {
		e, err := p.element()
		if err == nil || e != nil {
			all = append(all, e)
		}
		switch {
		case err != nil:
			return all, err
		case p.skip(","), strings.HasPrefix(p.rest, ")"):
		case p.rest == "":
			return all, errUnfinished
		default:
			return nil, fmt.Errorf("expected a comma or a closing parenthesis before %.20s", p.rest)
		}
	}
	return all, nil
}

// scalar matches an element without quotes, as a name or number and an optional argument.
var scalar = regexp.MustCompile(`^([^\s,()]*)(?:\(([^()]*)(\)?))?`)

func (p *tupleParser) element() (any, error) {
	switch {
	case p.skip("("):
		p.open++
		if p.open > tuples.DepthMax {
			return nil, fmt.Errorf("it is nested more than %d deep", tuples.DepthMax)
		}
		nested, err := p.elements()
		if err == nil {
			p.open--
		}
		return nested, err
	case strings.HasPrefix(p.rest, `"`):
		b, err := p.quoted()
		return string(b), err
	case strings.HasPrefix(p.rest, `b"`):
		p.skip("b")
		return p.quoted()
	}
	m := scalar.FindStringSubmatch(p.rest)
	p.rest = p.rest[len(m[0]):]
	if p.rest == "" && m[3] == "" { // more digits or letters may follow
		return nil, errUnfinished
	}
	e, ok := parsePlain(m[0])
	if m[3] != "" {
		e, ok = parseTyped(m[1], m[2])
	}
	if !ok {
		return nil, fmt.Errorf(`%.40q is not an element: put text in double quotes, as in @("user",7), or see kvcli help formats`, m[0])
	}
	return e, nil
}

func (p *tupleParser) quoted() ([]byte, error) {
	n, closed := quotedLength(p.rest)
	b, _, err := unquote(p.rest[:n])
	p.rest = p.rest[n:]
	if !closed && (err == nil || errors.Is(err, errHalfEscape)) {
		p.open++
		return b, errUnfinished
	}
	return b, err
}

var (
	integer = regexp.MustCompile(`^-?\d{1,700}$`) // longer ones exceed tuples.IntegerBytesMax
	float   = regexp.MustCompile(`^-?(\d+\.\d+|\d+(\.\d+)?[eE][+-]?\d+|inf)$`)
)

// parsePlain parses a constant or a number.
func parsePlain(s string) (element any, ok bool) {
	switch {
	case integer.MatchString(s):
		n, _ := new(big.Int).SetString(s, 10)
		return n, n.BitLen() <= 8*tuples.IntegerBytesMax
	case float.MatchString(s):
		x, err := strconv.ParseFloat(s, 64)
		return x, err == nil
	case s == "true", s == "false":
		return s == "true", true
	}
	return nil, s == "nil"
}

// parseTyped parses an element of the form name(argument).
func parseTyped(name, argument string) (element any, ok bool) {
	raw, err := hex.DecodeString(argument)
	switch {
	case name == "uuid":
		id, err := uuid.Parse(argument)
		return id, err == nil
	case name == "float32" && (float.MatchString(argument) || integer.MatchString(argument)):
		x, err := strconv.ParseFloat(argument, 32)
		return float32(x), err == nil
	case err != nil:
	case name == "bytes":
		return raw, true
	case name == "versionstamp" && len(raw) == tuples.VersionstampBytes:
		return [tuples.VersionstampBytes]byte(raw), true
	case name == "nan" && len(raw) == 4:
		x := math.Float32frombits(binary.BigEndian.Uint32(raw))
		return x, math.IsNaN(float64(x))
	case name == "nan" && len(raw) == 8:
		x := math.Float64frombits(binary.BigEndian.Uint64(raw))
		return x, math.IsNaN(x)
	}
	return nil, false
}
