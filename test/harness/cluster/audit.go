package cluster

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"
)

// AuditRecord is a line of an audit log, as the manual describes it.
type AuditRecord struct {
	User, From, Op, Result, Detail string
	Timestamp                      uint64 `json:",string"`
	Revision                       int64
	Unclean                        bool
	Keys                           []struct {
		Op, Keyspace, Key string
		Base64            []byte `json:"key_base64"`
	}
}

// Has reports whether the record lists a key.
func (r *AuditRecord) Has(keyspace, key string) bool {
	for _, k := range r.Keys {
		if k.Keyspace == keyspace && (k.Key == key || string(k.Base64) == key) {
			return true
		}
	}
	return false
}

// Audit makes all nodes write an audit log from their next start on.
func (c *Cluster) Audit() {
	for _, n := range c.Nodes {
		n.Flags = append(n.Flags, "--audit-log", n.Data+".audit")
	}
}

// AuditRecords returns the records whose lines contain a text, node by node.
func (c *Cluster) AuditRecords(t testing.TB, containing string) (all []AuditRecord) {
	t.Helper()
	for _, n := range c.Nodes {
		text, err := os.ReadFile(n.Data + ".audit")
		if err != nil {
			t.Error(err)
		}
		for line := range bytes.Lines(text[:bytes.LastIndexByte(text, '\n')+1]) { // a write may be in progress
			if bytes.Contains(line, []byte(containing)) {
				var r AuditRecord
				if err := json.Unmarshal(line, &r); err != nil {
					t.Errorf("the audit log of node %d: %v in %.200q", n.Index, err, line)
				}
				all = append(all, r)
			}
		}
	}
	return all
}
