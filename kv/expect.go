package kv

import (
	"bytes"
	"slices"
	"strconv"
)

// Holds reports whether a key meets the condition. row is nil if the key does not exist.
func (x *Expect) Holds(row *Row) bool {
	switch x.Kind {
	case ExpectAbsent:
		return row == nil
	case ExpectPresent:
		return row != nil
	case ExpectVersion:
		return row != nil && row.Version == x.Version
	case ExpectValue:
		return row != nil && bytes.Equal(row.Value, x.Value)
	case ExpectBetween:
		var n int64
		var err error
		if row != nil {
			n, err = strconv.ParseInt(string(row.Value), 10, 64)
		}
		return err == nil && x.Min <= n && n <= x.Max
	}
	return true
}

// Unmet returns the error of a commit whose condition on a key does not hold. row is nil if the key
// does not exist.
func Unmet(key Key, row *Row) *Error {
	e := Errorf(Expectation, "the condition was not met").WithRemedy(", so nothing was written")
	e.Key = key
	e.Actual = row
	return e
}

// IsCheck reports whether the mark has a condition, and so needs no read timestamp.
func (m ReadMark) IsCheck() bool { return m.Expect != nil }

// Bytes returns the length of the key and of the expected value.
func (m ReadMark) Bytes() int {
	if m.IsCheck() {
		return len(m.Key) + len(m.Expect.Value)
	}
	return len(m.Key)
}

// HasChecks reports whether any part of the commit has a check.
func (c *Commit) HasChecks() bool {
	return slices.ContainsFunc(c.Reads, ReadMark.IsCheck) ||
		slices.ContainsFunc(c.Parts, func(p Part) bool { return slices.ContainsFunc(p.Reads, ReadMark.IsCheck) })
}
