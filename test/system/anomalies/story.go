package anomalies

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Story is a script of two interleaved kvcli sessions.
type Story struct {
	Keyspace string     // created by the first command
	Commands [][]string // kvcli commands that run before the sessions
	Lines    []Line
	Exits    map[string]int // expected exit codes, by session
}

// Line is one input line of a session, with its expected output.
type Line struct {
	Session, Text string
	Prints        []string
}

var (
	said  = regexp.MustCompile(`^([AB])> (.+)$`)
	exits = regexp.MustCompile(`^([AB]) exits ([0-9]+)$`)
)

// Parse parses a story in the format that the package comment describes.
func Parse(text string) (*Story, error) {
	s := &Story{Exits: map[string]int{}}
	for raw := range strings.Lines(text) {
		line := strings.TrimRight(raw, "\n")
		command, isCommand := strings.CutPrefix(line, "$ kvcli ")
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
		case isCommand:
			s.Commands = append(s.Commands, strings.Fields(command))
		case said.MatchString(line):
			m := said.FindStringSubmatch(line)
			s.Lines = append(s.Lines, Line{Session: m[1], Text: m[2]})
		case exits.MatchString(line):
			m := exits.FindStringSubmatch(line)
			s.Exits[m[1]], _ = strconv.Atoi(m[2]) // digits only
		case len(s.Lines) == 0:
			return nil, fmt.Errorf("%q is printed by nothing", line)
		default:
			last := &s.Lines[len(s.Lines)-1]
			last.Prints = append(last.Prints, line)
		}
	}
	if len(s.Commands) == 0 || len(s.Commands[0]) < 3 || s.Commands[0][1] != "create" {
		return nil, fmt.Errorf("the first command creates no keyspace: %q", s.Commands)
	}
	s.Keyspace = s.Commands[0][2]
	if len(s.Exits) != 2 {
		return nil, fmt.Errorf("it says how %d of 2 sessions exit", len(s.Exits))
	}
	return s, nil
}

// version matches the output that the placeholder VERSION stands for.
var version = regexp.MustCompile(`^[0-9]{18,19}$`)

// Matches reports whether got matches the expected line. In want, "..." matches any text, and the
// line VERSION matches a version.
func Matches(want, got string) bool {
	if want == "VERSION" {
		return version.MatchString(got)
	}
	parts := strings.Split(want, "...")
	for i := range parts {
		parts[i] = regexp.QuoteMeta(parts[i])
	}
	return regexp.MustCompile("^" + strings.Join(parts, ".*") + "$").MatchString(got)
}
