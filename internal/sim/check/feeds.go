package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// Feed records the changes that a client received for some spans in the interval (After, Upto].
type Feed struct {
	Client      int
	Spans       []kv.Span
	After, Upto kv.Timestamp
	Told        [][]kv.Changed // grouped by transaction, in order of arrival
	Previous    bool           // each change includes the previous value
	Expiries    bool           // expiries are marked
}

// Feeds checks that each feed delivered exactly the transactions in its interval, complete and in
// commit order. It skips changes that may have been garbage collected from the ledger.
func Feeds(feeds []*Feed, l *Ledger) []Finding {
	var findings []Finding
	for _, f := range feeds {
		want := l.feed(f)
		i := 0
		for i < len(f.Told) && f.Told[i][0].Version <= l.Complete {
			i++
		}
		for n, told := range f.Told[i:] {
			if n >= len(want) || describe(told) != describe(want[n]) {
				due := "nothing more"
				if n < len(want) {
					due = describe(want[n])
				}
				findings = append(findings, Finding{
					Check: "feeds", Key: string(told[0].Key),
					Text: fmt.Sprintf("%s was told %s, where it should be %s", f, describe(told), due),
				})
				break
			}
		}
		if told := f.Told[i:]; len(findings) == 0 && len(told) < len(want) {
			missing := want[len(told)]
			findings = append(findings, Finding{
				Check: "feeds", Key: string(missing[0].Key),
				Text: fmt.Sprintf("%s was not told %s", f, describe(missing)),
			})
		}
		if len(findings) >= findingsMax {
			break
		}
	}
	return findings
}

func (f *Feed) String() string {
	return fmt.Sprintf("the feed of client %d from %d to %d", f.Client, uint64(f.After), uint64(f.Upto))
}

// feed returns the transactions in the ledger that f must have delivered.
func (l *Ledger) feed(f *Feed) [][]kv.Changed {
	var all []kv.Changed
	for key, versions := range l.keys { // sorted below
		if !slices.ContainsFunc(f.Spans, func(s kv.Span) bool { return s.Contains(kv.Key(key)) }) {
			continue
		}
		for i, v := range versions {
			if v.At <= max(f.After, l.Complete) || v.At > f.Upto {
				continue
			}
			c := kv.Changed{Row: kv.Row{Key: kv.Key(key), Value: []byte(v.Value), Version: v.At}, Deleted: v.Deleted}
			c.Expired = f.Expiries && v.Expired
			if f.Previous && i > 0 && !versions[i-1].Deleted {
				c.Previous = &kv.Row{Value: []byte(versions[i-1].Value), Version: versions[i-1].At}
			}
			all = append(all, c)
		}
	}
	slices.SortFunc(all, func(a, b kv.Changed) int {
		return cmp.Or(cmp.Compare(a.Version, b.Version), strings.Compare(string(a.Key), string(b.Key)))
	})
	var transactions [][]kv.Changed
	for len(all) > 0 {
		n := 1
		for n < len(all) && all[n].Version == all[0].Version {
			n++
		}
		transactions, all = append(transactions, all[:n]), all[n:]
	}
	return transactions
}

// describe formats every field of a transaction's changes that Feeds compares.
func describe(changes []kv.Changed) string {
	var b strings.Builder
	fmt.Fprintf(&b, "at %d:", uint64(changes[0].Version))
	for i := range changes {
		c := &changes[i]
		fmt.Fprintf(&b, " %s=%q", printable(string(c.Key)), c.Value)
		if c.Deleted {
			b.WriteString(" deleted")
		}
		if c.Expired {
			b.WriteString(" on expiry")
		}
		if c.Version != changes[0].Version {
			fmt.Fprintf(&b, " at %d", uint64(c.Version))
		}
		if c.Previous != nil {
			fmt.Fprintf(&b, " over %q at %d", c.Previous.Value, uint64(c.Previous.Version))
		}
	}
	return b.String()
}
