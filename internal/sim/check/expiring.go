package check

import (
	"fmt"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Lifetime specifies when a value expires: after its TTL, or when its lease ends. A zero field does
// not apply.
type Lifetime struct {
	TTL   time.Duration
	Lease kv.LeaseID
	Lost  bool // the client died before correcting the index entry, so expiry may be late
}

// Ends reports whether the value ever expires. A nil Lifetime never does.
func (f *Lifetime) Ends() bool { return f != nil && (f.TTL != 0 || f.Lease != 0) }

// Over reports whether a value with the timestamp written may have expired by now. The function
// ended returns the timestamp after which a lease may have ended.
func (f *Lifetime) Over(written, now kv.Timestamp, ended func(kv.LeaseID) kv.Timestamp) bool {
	return f.TTL != 0 && written+kv.MakeTimestamp(f.TTL.Milliseconds(), 0) <= now ||
		f.Lease != 0 && ended(f.Lease) < now
}

// Expiring is the input for the checks of key expiry.
type Expiring struct {
	Keyspace kv.KeyspaceID               // the keyspace of the expiring keys
	Lives    map[string]*Lifetime        // by unique value; other values never expire
	Alive    map[kv.LeaseID]kv.Timestamp // a timestamp at which each lease had not ended yet
	Removals map[kv.TxID]bool            // the sweepers' commits
	Shifts   []Shift
}

// Expired checks that sweepers deleted no value before it expired, including values that overwrote
// an expiring value.
func Expired(x *Expiring, l *Ledger) []Finding {
	var findings []Finding
	for _, key := range l.Keys() {
		if kv.Key(key).Keyspace() != x.Keyspace {
			continue
		}
		versions := l.Versions(key)
		for i := 1; i < len(versions); i++ {
			v, before := versions[i], versions[i-1]
			if !v.Deleted || !x.Removals[v.ID] || before.At <= l.Complete {
				continue
			}
			life := x.Lives[before.Value]
			if life == nil {
				life = &Lifetime{}
			}
			if !before.Deleted && !life.Over(before.At, v.At, func(id kv.LeaseID) kv.Timestamp { return x.Alive[id] }) {
				findings = append(findings, Finding{Check: "nothing expires early", Key: key, Text: fmt.Sprintf(
					"%s=%q was written at %d to live for %v (lease %d, which lived after %d), and removed at %d",
					printable(key), before.Value, uint64(before.At), life.TTL, life.Lease,
					uint64(x.Alive[life.Lease]), uint64(v.At))})
			}
			if len(findings) >= findingsMax {
				return findings
			}
		}
	}
	return findings
}
