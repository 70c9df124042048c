package main

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/cmd/kvcli/store"
	"github.com/kvd-db/kvd/kv"
)

// timeCheckMax limits the wait for the state of cluster time, because a read by time must work when the
// core has no leader. It allows for a few intercontinental round trips.
const timeCheckMax = 2 * time.Second

// warnOfTime warns if a read at a wall-clock time may miss writes that were acknowledged before
// that time. The time is either the argument at or the duration ago before now. If at is a version,
// it warns only of one that precedes all writes.
func (c *invocation) warnOfTime(ctx context.Context, at string, ago time.Duration) {
	warnOfAncient(c, at)
	from, err := time.Parse(time.RFC3339Nano, at)
	to := from
	if relative, ok := parseAgo(at); ok {
		ago = relative
	}
	if ago > 0 {
		to = time.Now()
		from = to.Add(-ago)
	} else if err != nil {
		return
	}
	if ago > 0 { // a stale read does not wait for the core's leader
		ctx = router.PreferLocalMap(ctx)
	}
	s := c.connectEarly(ctx)
	checker, ok := s.(store.TimeChecker)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, min(timeCheckMax+store.Distance(s), c.globals.timeout))
	defer cancel()
	if ago > 0 {
		err = store.CheckRecordedTime(ctx, checker, from, to)
	} else {
		err = checker.CheckTime(ctx, from, to)
	}
	switch {
	case err == nil:
	case ctx.Err() != nil:
		c.printNotice("warning: this read by time may miss writes: timed out waiting for the core's leader to confirm cluster time")
	case kv.KindOf(err) == kv.Unavailable || kv.KindOf(err) == kv.Invalid: // the read will report other errors
		c.printNotice("warning: this read by time may miss writes: " + kv.AsError(err).Message)
	}
}

// connectEarly opens the store ahead of the command. If the cluster does not respond, it returns nil,
// and the command gets that error instead of waiting again.
func (c *invocation) connectEarly(ctx context.Context) store.Store {
	ctx, cancel := c.within(ctx)
	defer cancel()
	s, err := c.store(ctx)
	if err != nil {
		c.connectErr = cause(ctx, err)
		return nil
	}
	return s
}

func warnOfAncient(c *invocation, version string) {
	if n, err := strconv.ParseUint(version, 10, 64); err == nil && n < dateMin {
		warnf(c, "%s is read as a version from the year 1970, before any write; it is not a time or a revision", version)
	}
}

// warn calls warnOfTime for the time that the flags select.
func (b *boundFlags) warn(ctx context.Context, c *invocation) {
	c.warnOfTime(ctx, b.at, max(b.staleBy, b.maxStale))
}

// A plain number is a version. The following ranges hold no version of a cluster with a correct
// clock, but they do hold dates and Unix times.
const (
	dateMin        = 1970_01_01
	versionMin     = 946_684_800_000 << kv.TimestampCounterBits // the year 2000
	nanosecondsMin = 1e18                                       // 2001, or as a version 2090
	nanosecondsMax = 4e18
)

// parseTimestamp returns the last timestamp that s names. A time names all timestamps of its
// millisecond, so a read at the time that was printed with a version includes that version.
func parseTimestamp(s string) (kv.Timestamp, error) {
	at, err := parseFirstTimestamp(s)
	if _, notTime := time.Parse(time.RFC3339Nano, s); err == nil && notTime == nil {
		at = at.EndOfMillisecond()
	}
	return at, err
}

// parseFirstTimestamp is like parseVersion, but refuses a number that was probably meant as a time. A
// read at such a version would find an empty keyspace.
func parseFirstTimestamp(s string) (kv.Timestamp, error) {
	const text = "%s looks like a Unix time or a date, but a number is a version, and this one is from the year %d: " +
		"write a time as 2026-11-24T10:00:00Z or -10s, or %[1]s@ if you mean the version"
	n, _ := strconv.ParseUint(s, 10, 64)
	switch year := time.UnixMilli(kv.Timestamp(n).UnixMillis()).UTC().Year(); {
	case dateMin <= n && n < versionMin && time.Now().Year() >= 2000:
		return 0, usage(text, s, year)
	case nanosecondsMin <= n && n < nanosecondsMax && time.Now().Year() < year:
		return 0, kv.Errorf(kv.Future, text, s, year)
	}
	return parseVersion(s)
}

// parseVersion parses a version in the form that kvcli prints, an RFC 3339 time, or a time relative
// to this machine's clock, such as -10s.
func parseVersion(s string) (kv.Timestamp, error) {
	digits, date, _ := strings.Cut(s, "@")
	if n, err := strconv.ParseUint(digits, 10, 64); err == nil && n > 0 {
		if t, err := time.Parse(time.RFC3339Nano, date); err == nil && t.Unix() != kv.Timestamp(n).UnixMillis()/1000 {
			return 0, usage("the two parts of %s disagree, as the version is %v: give either the number or the time", s, kv.Timestamp(n))
		}
		return kv.Timestamp(n), nil
	}
	if t, err := time.Parse(time.RFC3339Nano, s); err == nil && t.UnixMilli() > 0 {
		if at := kv.MakeTimestamp(t.UnixMilli(), 0); at.UnixMillis() == t.UnixMilli() {
			return at, nil
		}
		return 0, kv.Errorf(kv.Future, "%s is in the future, beyond every version: use a time that has passed", s)
	}
	if ago, ok := parseAgo(s); ok {
		return kv.MakeTimestamp(max(time.Now().Add(-ago).UnixMilli(), 1), 0), nil
	}
	return 0, usage("%q is not a version: use a version number that kvcli printed, or a time such as 2026-11-24T10:00:00Z or -10s", s)
}
