package routing

import "github.com/kvd-db/kvd/kv"

const (
	// earlyPrepareBytesMax is the maximum size of a part for which the client sends an early
	// Prepare. The part's bytes are then transmitted twice.
	earlyPrepareBytesMax = 64 << 10
	// earlyPreparePause is the number of commits sent without early Prepares after these were
	// rejected or may have caused an abort. Such failures thus stay rare, and the client still
	// notices when the cause is gone.
	earlyPreparePause = 1000
)

// Participant is a participant of a commit that can be sent an early Prepare, because its leader is
// on a different node than the anchor partition's leader.
type Participant struct {
	Node kv.NodeID
	part int
}

// Participants appends the participants that can be sent an early Prepare. a is the first Send of
// the commit attempt. It appends nothing if the anchor's leader is unknown, as it is after a lost
// response, because a commit that reaches no coordinator must not leave locks elsewhere.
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

// Prepare returns the same Prepare that the coordinator will send to the participant, or false if
// it is too large. Sent in parallel with the commit, it arrives half a round trip before the
// coordinator's. The client does not wait for the response, and the request may be lost (rule H10).
func (x Participant) Prepare(a Action) (Action, bool) {
	q := a.Request.Commit
	p := &q.Parts[x.part]
	if bytesOf(p) > earlyPrepareBytesMax {
		return Action{}, false
	}
	if len(p.Writes)+len(p.Spans) == 0 { // nodes decline it, because the part may need no locks (rule K3)
		return Action{}, false
	}
	attempt := kv.Attempt{
		ID:        q.ID,
		Term:      q.Term,
		AsOf:      q.AsOf,
		Age:       q.Age,
		Partition: a.Request.Partition,
		Anchor:    q.Writes[0].Key,
	}
	return Action{Kind: Send, Node: x.Node, Request: &kv.Request{
		Partition: p.Partition, Generation: p.Generation, Trace: a.Request.Trace,
		Prepare: &kv.Prepare{
			Ahead:   true,
			Attempt: attempt,
			Start:   q.Start,
			Reads:   p.Reads,
			Spans:   p.Spans,
			Writes:  p.Writes,
		},
	}}, true
}

// SendAlone suspends early Prepares for the following commits. It is called when a node has
// rejected one as invalid, and after an abort: a node that runs with --commit parallel has to abort
// the transaction whose keys they locked.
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
