package sim

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// trace computes a digest of all events of a run, and optionally formats them as lines.
type trace struct {
	sched  *scheduler
	digest uint64
	out    *bufio.Writer // if set, receives every line
	topics []topic       // filters that collect Result.Story
	count  int           // number of lines so far
	lines  bool
}

// A topic keeps the latest lines that contain one of its words. Each topic has its own limit, so
// that the requests for a busy key do not displace the faults and elections that explain them.
type topic struct {
	words  []string
	except string // if set, lines that contain it are ignored
	end    ns     // if set, later lines are ignored
	lines  []numberedLine
}

// matches reports whether a line of the given time belongs to the topic.
func (p *topic) matches(line string, at ns) bool {
	if p.end != 0 && at > p.end || p.except != "" && strings.Contains(line, p.except) {
		return false
	}
	return slices.ContainsFunc(p.words, func(w string) bool { return strings.Contains(line, w) })
}

type numberedLine struct {
	number int
	text   string
}

// topicLines is the number of lines that a topic keeps.
const topicLines = 60

const fnvOffset, fnvPrime = 14695981039346656037, 1099511628211

func newTrace(c *scheduler) *trace { return &trace{sched: c, digest: fnvOffset} }

// writeTo makes the trace write all lines.
func (t *trace) writeTo(w io.Writer) {
	t.out = bufio.NewWriterSize(w, 1<<20)
	t.lines = true
}

// remember adds a topic to the story.
func (t *trace) remember(p topic) {
	t.topics = append(t.topics, p)
	t.lines = true
}

// note mixes the current time and the numbers that describe an event into the digest.
func (t *trace) note(xs ...uint64) {
	d := (t.digest ^ uint64(t.sched.now)) * fnvPrime
	for _, x := range xs {
		d = (d ^ x) * fnvPrime
	}
	t.digest = d
}

// bytes mixes b into the digest.
func (t *trace) bytes(b []byte) { t.note(xxhash.Sum64(b)) }

// line logs an event without affecting the digest. Callers with expensive arguments check t.lines
// first.
func (t *trace) line(format string, args ...any) {
	if !t.lines {
		return
	}
	l := fmt.Sprintf("%.6f ", float64(t.sched.now)/1e9) + fmt.Sprintf(format, args...)
	if t.out != nil {
		_, _ = t.out.WriteString(l + "\n") // Flush reports the error
	}
	t.count++
	for i := range t.topics {
		p := &t.topics[i]
		if p.matches(l, t.sched.now) {
			p.lines = append(p.lines[max(0, len(p.lines)+1-topicLines):], numberedLine{t.count, l})
			break
		}
	}
}

// story returns the lines of all topics, oldest first.
func (t *trace) story() []string {
	var all []numberedLine
	for _, p := range t.topics {
		all = append(all, p.lines...)
	}
	slices.SortFunc(all, func(a, b numberedLine) int { return a.number - b.number })
	var story []string
	for _, l := range all {
		story = append(story, l.text)
	}
	return story
}

func (t *trace) flush() error {
	if t.out == nil {
		return nil
	}
	return t.out.Flush()
}
