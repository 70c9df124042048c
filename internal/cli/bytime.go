package cli

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// timeCheckMax limits the wait for a check that a command can do without. It allows for a few
// intercontinental round trips.
const timeCheckMax = 2 * time.Second

// checkTime returns an error if word is a wall-clock time that the cluster has not verified. The
// state at that timestamp could then lack writes that were acknowledged earlier. A version depends
// on no clock, and passes.
func (c *invocation) checkTime(ctx context.Context, word string) error {
	if n, err := strconv.ParseUint(word, 10, 64); err == nil && n < dateMin {
		return usage("%s is not a time or a revision, but a version from the year 1970, before any write: write %[1]s@ if you mean that version", word)
	}
	at, err := time.Parse(time.RFC3339Nano, word)
	if ago, relative := parseAgo(word); relative {
		at = time.Now().Add(-ago)
	} else if err != nil {
		return nil
	}
	return within(ctx, c, c.client, func(ctx context.Context, db *client.Client) error {
		return db.CheckTime(ctx, at, at)
	})
}

// checkStaleness returns an error if cluster time was unverified within the period ago. The age of
// a stale read is measured with monotonic clocks, so that it works in a region that is cut off. For
// the same reason, the read goes ahead if no replica of the core responds.
func (c *invocation) checkStaleness(ctx context.Context, ago time.Duration) error {
	if ago == 0 {
		return nil
	}
	return within(router.PreferLocalMap(ctx), c, c.client, func(ctx context.Context, db *client.Client) error {
		ctx, cancel := context.WithTimeout(ctx, timeCheckMax+db.Admin().Router().Distance())
		defer cancel()
		now := time.Now()
		if err := checkRecordedTime(ctx, db, now.Add(-ago), now); ctx.Err() == nil {
			return err
		}
		return nil
	})
}

// checkRecordedTime is like Client.CheckTime, but asks the nearest replica of the core instead of its
// leader, if one responds.
func checkRecordedTime(ctx context.Context, db *client.Client, from, to time.Time) error {
	t := db.Admin().Router().RecordedTime(ctx, db.Keyspace())
	if t == nil {
		return db.CheckTime(ctx, from, to)
	}
	at := func(t time.Time) kv.Timestamp { return kv.MakeTimestamp(max(t.UnixMilli(), 0), 0) }
	if err := router.CheckTime(t, at(from), at(to)); err != nil {
		return err
	}
	return nil
}

// check verifies the time that the flags select.
func (b *boundFlags) check(ctx context.Context, c *invocation) error {
	ago, relative := parseAgo(b.at)
	if !relative && b.at != "" {
		return c.checkTime(ctx, b.at)
	}
	return c.checkStaleness(ctx, max(ago, b.staleBy, b.maxStale))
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
