package routing

import "github.com/kvd-db/kvd/kv"

// split divides a commit's reads and writes by partition according to the map. The anchor's part
// comes first, and the others follow in order of first use. Spans are divided at partition
// boundaries. If the map does not cover a key, split returns that key.
func (m *Map) split(c *kv.Commit) (parts []kv.Part, missing kv.Key) {
	s := splitter{m: m, at: map[kv.PartitionID]int{}}
	for i := range c.Writes {
		p := s.of(c.Writes[i].Key)
		if p == nil {
			return nil, c.Writes[i].Key
		}
		p.Writes = append(p.Writes, c.Writes[i])
	}
	for _, r := range c.Reads {
		p := s.of(r.Key)
		if p == nil {
			return nil, r.Key
		}
		p.Reads = append(p.Reads, r)
	}
	for _, r := range c.Spans {
		missing = s.span(r)
		if missing != nil {
			return nil, missing
		}
	}
	return s.parts, nil
}

// Split divides the reads and writes of c by partition. It returns nil if the map does not cover them.
func (m *Map) Split(c *kv.Commit) []kv.Part {
	parts, _ := m.split(c)
	return parts
}

// splitter holds the state for dividing one commit.
type splitter struct {
	m        *Map
	parts    []kv.Part
	at       map[kv.PartitionID]int // index into parts
	location *Location              // the previous key's partition, which often has the next too
}

// of returns the part for the partition of key, creating it if needed. It returns nil if the map
// has no such partition.
func (s *splitter) of(key kv.Key) *kv.Part {
	if s.location == nil || !s.location.Descriptor.Span.Contains(key) {
		p, ok := s.m.Find(key, false)
		if !ok {
			return nil
		}
		s.location = p
	}
	d := s.location.Descriptor
	i, ok := s.at[d.Partition]
	if !ok {
		i = len(s.parts)
		s.at[d.Partition] = i
		s.parts = append(s.parts, kv.Part{Partition: d.Partition, Generation: d.Generation})
	}
	return &s.parts[i]
}

// span adds the pieces of a span to the parts of the partitions that it overlaps. It returns the
// first key that the map does not cover, or nil.
func (s *splitter) span(rest kv.Span) kv.Key {
	for !rest.IsEmpty() {
		p := s.of(rest.Start)
		if p == nil {
			return rest.Start
		}
		whole := s.location.Descriptor.Span
		p.Spans = append(p.Spans, whole.Clamp(rest))
		if len(whole.End) == 0 {
			break
		}
		rest.Start = whole.End
	}
	return nil
}

// splitCommit divides the commit into parts, and assigns an ID unless the caller supplied one.
// Every send with an ID assigned here has the same parts. If the map does not cover a key,
// splitCommit returns that key.
func (c *Retrier) splitCommit(anchor *Location) (missing kv.Key) {
	parts, missing := c.s.Map.split(c.op.Request.Commit)
	if missing != nil {
		return missing
	}
	m := *c.op.Request.Commit
	if !c.op.Named {
		c.assignID(&m, anchor)
	}
	m.Reads = parts[0].Reads
	m.Spans = parts[0].Spans
	m.Writes = parts[0].Writes
	m.Parts = nil
	if len(parts) > 1 {
		m.Parts = parts[1:]
	}
	c.attempt.commit = &m
	c.attempt.split = true
	return nil
}

// keyspaceToRefresh returns the name of the keyspace whose map the request needs, or "" if it needs
// several.
func (c *Retrier) keyspaceToRefresh() string {
	name := c.s.Map.KeyspaceName(c.op.Inside())
	if !c.op.Split {
		return name
	}
	m, id := c.op.Request.Commit, c.op.Key.Keyspace()
	other := false
	for i := range m.Writes {
		other = other || m.Writes[i].Key.Keyspace() != id
	}
	for _, r := range m.Reads {
		other = other || r.Key.Keyspace() != id
	}
	for _, r := range m.Spans {
		other = other || r.Start.Keyspace() != id
	}
	if other {
		return ""
	}
	return name
}

// anchorWasSplit reports whether the anchor's part of an already divided commit no longer fits in
// the anchor partition.
func (c *Retrier) anchorWasSplit(anchor *Location) bool {
	return c.attempt.split && c.attempt.anchor == anchor.Descriptor.Partition &&
		!containsCommit(anchor.Descriptor.Span, c.attempt.commit)
}

// containsCommit reports whether s contains all keys and spans of m, ignoring m.Parts.
func containsCommit(s kv.Span, m *kv.Commit) bool {
	for i := range m.Writes {
		if !s.Contains(m.Writes[i].Key) {
			return false
		}
	}
	for _, r := range m.Reads {
		if !s.Contains(r.Key) {
			return false
		}
	}
	for _, r := range m.Spans {
		if !s.ContainsSpan(r) {
			return false
		}
	}
	return true
}

// droppedPart returns a key in a dropped keyspace of a divided commit that was never executed, or
// nil. A node that checks grants cannot tell such a keyspace from a new one, and would respond
// Unavailable until the deadline.
func (c *Retrier) droppedPart() kv.Key {
	if c.attempt.split && !c.attempt.maybeExecuted {
		if _, missing := c.s.Map.split(c.op.Request.Commit); missing != nil && c.s.Map.dropped(missing) {
			return missing
		}
	}
	return nil
}
