package opentx

import (
	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// Condition converts a condition to the client's form.
func Condition(want kv.Expect) client.Expect {
	return map[kv.ExpectKind]client.Expect{
		kv.ExpectAbsent:  client.Absent(),
		kv.ExpectPresent: client.Exists(),
		kv.ExpectVersion: client.VersionIs(want.Version),
		kv.ExpectValue:   client.ValueIs(want.Value),
		kv.ExpectBetween: client.Between(want.Min, want.Max),
	}[want.Kind]
}

// Require buffers a condition, which the commit evaluates, and records it for Retry.
func (d *View) Require(key []byte, want kv.Expect) (client.Commit, error) {
	if err := checkSizes(key, want.Value); err != nil {
		return client.Commit{}, err
	}
	return d.write("require "+literal.FormatKey(key), func(tx *client.Tx) { tx.Check(key, Condition(want)) })
}
