package session

import "github.com/kvd-db/kvd/kv"

const (
	// aheadBytesMax is how large a part may be of which a copy goes ahead: its bytes travel twice.
	earlyPrepareBytesMax = 64 << 10
	// aloneFor is how many commits go alone after one that copies have only harmed: so harm is rare, and a change is noticed.
	earlyPreparePause = 1000
)

// Participant is one of a commit that can be sent a copy of its Prepare: another node leads it than the anchor.
type Participant struct {
	Node kv.NodeID
	part int
}

// Participants adds those of a commit to a list. a is the first Send of the commit under its name. There are none if it is not
// known who leads the anchor: a commit that goes nowhere must not lock anything elsewhere. That is forgotten when a commit is lost.
func (s *Session) Participants(a Action, to []Participant) []Participant {
	q := a.Request.Commit
	if q == nil || len(q.Parts) == 0 || q.Term == 0 {
		return to
	}
	if anchor, ok := s.Map.Partition(a.Request.Partition); !ok || anchor.Leader != a.Node {
		return to
	}
	if s.alone > 0 {
		s.alone--
		return to
	}
	for i := range q.Parts {
		if p, ok := s.Map.Partition(q.Parts[i].Partition); ok && p.Leader != 0 && p.Leader != a.Node {
			to = append(to, Participant{p.Leader, i})
		}
	}
	return to
}

// Prepare is a copy of what the coordinator of a commit will ask the participant; false if it is too large. Sent beside the
// commit, it is there half a round trip before the coordinator asks. Nobody waits for the answer, and it may be lost (rule H10).
func (x Participant) Prepare(a Action) (Action, bool) {
	q := a.Request.Commit
	p := &q.Parts[x.part]
	if bytesOf(p) > earlyPrepareBytesMax {
		return Action{}, false
	}
	attempt := kv.Attempt{ID: q.ID, Term: q.Term, AsOf: q.AsOf, Age: q.Age, Partition: a.Request.Partition, Anchor: q.Writes[0].Key}
	return Action{Kind: Send, Node: x.Node, Request: &kv.Request{
		Partition: p.Partition, Generation: p.Generation, Trace: a.Request.Trace,
		Prepare: &kv.Prepare{Ahead: true, Attempt: attempt, Start: q.Start, Reads: p.Reads, Spans: p.Spans, Writes: p.Writes},
	}}, true
}

// SendAlone lets the next commits go without copies of their Prepares. A node of the first release does not understand these, and
// one that runs with --commit parallel has to abort what they have locked.
func (s *Session) SendAlone() { s.alone = earlyPreparePause }

func bytesOf(p *kv.Part) (n int) {
	for i := range p.Writes {
		n += len(p.Writes[i].Key) + len(p.Writes[i].Value)
	}
	for i := range p.Reads {
		n += len(p.Reads[i].Key)
	}
	return n
}
