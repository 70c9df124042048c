package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strconv"

	"github.com/kvd-db/kvd/internal/backup/blob"
	"github.com/kvd-db/kvd/kv"
)

// A follower's destination has one directory for each chain, which is an unbroken log with the full
// backups that were taken alongside it. S is the number of a segment.
//
//	chain-N/log/S.seg                 one segment
//	chain-N/log/S-S.pack              consecutive segments, which replace their single objects
//	chain-N/parts/                    the data files of large segments
//	chain-N/full-S/                   a full backup that began after segment S, which has a catalog
//	chain-N/complete-S-READY-BYTES    an empty object: that backup is usable from the timestamp READY
const (
	logName   = "log"
	partsName = "parts"
)

var (
	chainName    = regexp.MustCompile(`^chain-(\d+)/$`)
	fullName     = regexp.MustCompile(`^full-(\d+)/$`)
	completeName = regexp.MustCompile(`^complete-(\d+)-(\d+)-(\d+)$`)
	segmentName  = regexp.MustCompile(`^(\d+)\.seg$`)
	packName     = regexp.MustCompile(`^(\d+)-(\d+)\.pack$`)
	partialName  = regexp.MustCompile(`^(\d+).*\.tmp$`)
	partName     = regexp.MustCompile(`^[0-9a-f]{8}-(\d+)-`)
)

// numbers returns the numbers in a name that matches a pattern, or nil.
func numbers(pattern *regexp.Regexp, name string) (all []int64) {
	for i, text := range pattern.FindStringSubmatch(name) {
		if n, err := strconv.ParseInt(text, 10, 64); i > 0 && err != nil {
			return nil
		} else if i > 0 {
			all = append(all, n)
		}
	}
	return all
}

// logChain is the directory of one chain, and its contents when they were last listed.
type logChain struct {
	dir    blob.Dir
	number int64
	begun  []int64      // the segments after which full backups began, in order
	fulls  []fullBackup // the complete ones, in order
	log    []logObject  // in order
	spare  []logObject  // objects that a pack has replaced, and leftovers of killed writes
}

type fullBackup struct {
	segment, bytes int64
	ready          kv.Timestamp
}

func fullDir(segment int64) string { return fmt.Sprintf("full-%012d/", segment) }

func (f fullBackup) marker() string {
	return fmt.Sprintf("complete-%012d-%d-%d", f.segment, uint64(f.ready), f.bytes)
}

type logObject struct {
	blob.Entry
	first, last int64
}

func logObjectName(first, last int64) string {
	if first == last {
		return fmt.Sprintf("%012d.seg", first)
	}
	return fmt.Sprintf("%012d-%012d.pack", first, last)
}

func chainAt(dest blob.Dir, number int64) *logChain {
	return &logChain{dir: dest.Sub(fmt.Sprintf("chain-%06d", number)), number: number}
}

// chainsIn returns the chains of a destination, oldest first, without their contents.
func chainsIn(ctx context.Context, dest blob.Dir) (all []*logChain, _ error) {
	entries, err := dest.List(ctx)
	for _, e := range entries {
		if n := numbers(chainName, e.Name); n != nil {
			all = append(all, chainAt(dest, n[0]))
		}
	}
	slices.SortFunc(all, func(a, b *logChain) int { return cmp.Compare(a.number, b.number) })
	return all, err
}

func (c *logChain) listFulls(ctx context.Context) error {
	entries, err := c.dir.List(ctx)
	c.begun = nil
	c.fulls = nil
	for _, e := range entries {
		if n := numbers(fullName, e.Name); n != nil {
			c.begun = append(c.begun, n[0])
		} else if n := numbers(completeName, e.Name); n != nil {
			c.fulls = append(c.fulls, fullBackup{segment: n[0], ready: kv.Timestamp(n[1]), bytes: n[2]})
		}
	}
	return err
}

// fullAt returns the newest full backup from which the state at a timestamp can be restored.
func (c *logChain) fullAt(at kv.Timestamp) (fullBackup, bool) {
	for _, f := range slices.Backward(c.fulls) {
		if f.ready <= at {
			return f, true
		}
	}
	return fullBackup{}, false
}

// listTries limits the listings of a log that appears to have a hole. A listing is not a snapshot,
// so it can miss both a new pack and the objects that the pack replaces.
const listTries = 3

func (c *logChain) listLog(ctx context.Context) error {
	for range listTries {
		entries, err := c.dir.Sub(logName).List(ctx)
		if err != nil {
			return err
		}
		var all []logObject
		c.log = nil
		c.spare = nil
		for _, e := range entries {
			if n := numbers(segmentName, e.Name); n != nil {
				all = append(all, logObject{e, n[0], n[0]})
			} else if n := numbers(packName, e.Name); n != nil {
				all = append(all, logObject{e, n[0], n[1]})
			} else if n := numbers(partialName, e.Name); n != nil {
				c.spare = append(c.spare, logObject{e, n[0], n[0]})
			}
		}
		// Among objects that begin with the same segment, the longest comes first. A pack therefore
		// precedes the objects that it replaces, and those become spare (rule N2).
		slices.SortFunc(all, func(a, b logObject) int {
			return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(b.last, a.last))
		})
		for _, x := range all {
			if len(c.log) > 0 && x.last <= c.log[len(c.log)-1].last {
				c.spare = append(c.spare, x)
			} else {
				c.log = append(c.log, x)
			}
		}
		if len(c.stretches()) <= 1 {
			break
		}
	}
	return nil
}

// stretches divides the log at the places where objects are missing.
func (c *logChain) stretches() (all [][]logObject) {
	start := 0
	for i := range c.log {
		if i+1 == len(c.log) || c.log[i+1].first > c.log[i].last+1 {
			all, start = append(all, c.log[start:i+1]), i+1
		}
	}
	return all
}

// fullsIn returns the complete full backups that a stretch of the log continues.
func (c *logChain) fullsIn(stretch []logObject) []fullBackup {
	return slices.DeleteFunc(slices.Clone(c.fulls), func(f fullBackup) bool {
		return f.segment < stretch[0].first || f.segment > stretch[len(stretch)-1].last
	})
}

// read returns the segments of a log object. It returns fs.ErrNotExist if the object was packed or
// pruned after the listing.
func (c *logChain) read(ctx context.Context, x logObject) ([]*segment, error) {
	dir := c.dir.Sub(logName)
	b, err := dir.Read(ctx, x.Name)
	if err != nil {
		return nil, err
	}
	all, err := decodeSegments(dir.Path(x.Name), b)
	if err == nil && (all[0].Chain != c.number || all[0].First != x.first || all[len(all)-1].Last != x.last) {
		return nil, damaged(dir.Path(x.Name), "is truncated, belongs to another chain, or was renamed")
	}
	return all, err
}

// readIntact is like read. If a pack is damaged, it looks for a segment in the objects that the
// pack has replaced, and then in the intact parts of the pack.
func (c *logChain) readIntact(ctx context.Context, x logObject, number int64) ([]*segment, error) {
	all, err := c.read(ctx, x)
	for i := 0; i < len(all) && err == nil && x.first != x.last; i++ {
		err = c.inspect(all[i])
	}
	if kv.KindOf(err) != kv.Corruption || x.first == x.last {
		return all, err
	}
	for _, other := range append(slices.Clip(c.spare), x) {
		if number < other.first || number > other.last || partialName.MatchString(other.Name) {
			continue
		}
		b, _ := c.dir.Sub(logName).Read(ctx, other.Name) // the first error is reported
		if found := c.salvage(c.dir.Sub(logName).Path(other.Name), b, number); len(found) > 0 {
			return found, nil
		}
	}
	return nil, err
}

// segmentsFrom returns the segments from a number to the end of the object that contains it, or nil
// if the log ends earlier.
func (c *logChain) segmentsFrom(ctx context.Context, number int64) ([]*segment, error) {
	for try := 0; ; try++ {
		i, _ := slices.BinarySearchFunc(c.log, number, func(x logObject, n int64) int { return cmp.Compare(x.last, n) })
		if i == len(c.log) {
			return nil, nil
		}
		if c.log[i].first > number {
			return nil, damaged(c.dir.Sub(logName).Path(logObjectName(number, c.log[i].first-1)), "is missing")
		}
		all, err := c.readIntact(ctx, c.log[i], number)
		if !errors.Is(err, fs.ErrNotExist) || try == listTries {
			return slices.DeleteFunc(all, func(s *segment) bool { return s.Last < number }), err
		}
		if err := c.listLog(ctx); err != nil {
			return nil, err
		}
	}
}

// segment returns the segment with a number, or nil if the log ends earlier.
func (c *logChain) segment(ctx context.Context, number int64) (*segment, error) {
	all, err := c.segmentsFrom(ctx, number)
	if len(all) == 0 {
		return nil, err
	}
	return all[0], err
}

// tip lists the log and returns its last segment, or nil if it is empty.
func (c *logChain) tip(ctx context.Context) (*segment, error) {
	if err := c.listLog(ctx); err != nil || len(c.log) == 0 {
		return nil, err
	}
	return c.segment(ctx, c.log[len(c.log)-1].last)
}

// Interval is a period in which every point can be restored.
type Interval struct {
	From, To  kv.Timestamp // both inclusive
	Fulls     int          // the number of full backups
	Encrypted bool
}

// List returns the intervals that a destination covers, oldest first. For a single backup, that is
// its timestamp. List needs no private key, and does not verify the data files.
func List(ctx context.Context, dest string, o Options) ([]Interval, error) {
	r := newRun(o)
	dir, err := r.open(dest)
	if err != nil {
		return nil, err
	}
	chains, err := chainsIn(ctx, dir)
	if err != nil {
		return nil, err
	} else if len(chains) > 0 {
		return r.intervals(ctx, chains)
	}
	m, err := r.openManifest(ctx, dir)
	if err != nil {
		return nil, err
	}
	one := Interval{From: m.Timestamp, To: m.Timestamp, Encrypted: m.Recipients != ""}
	if m.Base == nil {
		one.Fulls = 1
	}
	return []Interval{one}, nil
}

func (r *run) intervals(ctx context.Context, chains []*logChain) (all []Interval, err error) {
	for _, c := range chains {
		if err == nil {
			err = c.listFulls(ctx)
		}
		if err == nil {
			err = c.listLog(ctx)
		}
		for _, stretch := range c.stretches() {
			fulls := c.fullsIn(stretch)
			if len(fulls) == 0 || err != nil {
				continue
			}
			var end *segment
			for i := len(stretch) - 1; i >= 0 && end == nil && err == nil; i-- {
				if end, err = c.segment(ctx, stretch[i].last); kv.KindOf(err) == kv.Corruption {
					r.notef("%s", kv.AsError(err).Message)
					err = nil
				}
			}
			if end != nil && fulls[0].ready <= end.To {
				all = append(all, Interval{
					From: fulls[0].ready, To: end.To, Fulls: len(fulls), Encrypted: end.Recipients != "",
				})
			}
		}
	}
	return all, err
}
