package core

import (
	"encoding/binary"
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

const eventContradiction = "history-contradicted"

// recordContradiction raises the alarm for a node that has stopped because it may hold writes that
// the cluster has lost. Only an administrator who declares the node lost ends the alarm (rule L98).
type recordContradiction struct {
	Node kv.NodeID
	Why  string
}

func (*recordContradiction) kind() kind { return kindRecordContradiction }

func (c *recordContradiction) appendBody(b []byte) []byte {
	return kv.AppendString(binary.AppendUvarint(b, uint64(c.Node)), c.Why)
}

func (c *recordContradiction) decodeBody(d *kv.Decoder) {
	c.Node = kv.NodeID(d.Uvarint(maxUint64))
	c.Why = d.String(eventTextBytesMax)
}

func (c *recordContradiction) apply(s *state) result {
	if _, ok := s.node(c.Node); ok && s.contradictions[c.Node] == "" && s.duties[c.Node] != kv.DutyRemoved {
		s.contradictions[c.Node] = c.Why
		s.put(idKey(prefixContradiction, c.Node), kv.AppendString([]byte{valueFormat}, c.Why))
	}
	return result{node: c.Node}
}

func (c *recordContradiction) text() string {
	return fmt.Sprintf("acknowledged writes may be lost, and node %d has stopped to keep them: %s; see docs/operate/recovery.md",
		c.Node, c.Why)
}

// contradictionStatus adds a problem for each alarm.
func (s *state) contradictionStatus(problems *problemList) {
	for _, n := range sortedKeys(s.contradictions) {
		problems.add(kv.ProblemContradicted, (&recordContradiction{n, s.contradictions[n]}).text())
	}
}
