package kv

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"
)

// AutoCompaction specifies how much history automatic compaction retains in a revisioned keyspace.
// If both fields are set, it retains the revisions that were current within Age, plus Revisions
// older ones. The zero value disables automatic compaction.
type AutoCompaction struct {
	Age       time.Duration `json:"age_ns,omitempty"`
	Revisions int64         `json:"revisions,omitempty"`
}

// CompactionHold is how long StateQuery.Hold, or a change of leader, suspends automatic compaction.
const CompactionHold = 10 * time.Second

// Off reports whether automatic compaction is disabled, so that only clients compact the keyspace.
func (a AutoCompaction) Off() bool { return a == AutoCompaction{} }

// Check returns an Invalid error if Age or Revisions is out of range.
func (a AutoCompaction) Check() *Error {
	switch {
	case a.Age != 0 && (a.Age < time.Second || a.Age > RetentionMax):
		return Errorf(Invalid, "automatic compaction cannot keep %v of history: choose between 1s and %v", a.Age, RetentionMax)
	case a.Revisions < 0:
		return Errorf(Invalid, "automatic compaction cannot keep %d revisions: choose a positive number", a.Revisions)
	}
	return nil
}

func (a AutoCompaction) String() string {
	switch {
	case a.Off():
		return "off"
	case a.Revisions == 0:
		return a.Age.String()
	case a.Age == 0:
		return fmt.Sprintf("%d revisions", a.Revisions)
	}
	return fmt.Sprintf("%v and %d revisions", a.Age, a.Revisions)
}

// AppendAutoCompaction appends the age in nanoseconds and the number of revisions. Neither may be
// negative.
func AppendAutoCompaction(b []byte, a AutoCompaction) []byte {
	return binary.AppendUvarint(AppendRetention(b, a.Age), uint64(a.Revisions))
}

// AutoCompaction decodes a value written by AppendAutoCompaction.
func (d *Decoder) AutoCompaction() AutoCompaction {
	return AutoCompaction{Age: d.Retention(), Revisions: int64(d.Uvarint(math.MaxInt64))}
}

// SetAutoCompaction changes the automatic compaction of a revisioned keyspace.
type SetAutoCompaction struct {
	Keyspace string
	Keep     AutoCompaction
}

// KeyspaceCompaction is the automatic compaction setting of one keyspace.
type KeyspaceCompaction struct {
	Keyspace KeyspaceID
	Keep     AutoCompaction
}
