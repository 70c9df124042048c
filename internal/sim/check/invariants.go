package check

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// whole yields each snapshot read that covers all the keys, with its rows in the order of keys. It
// skips reads that found none of the keys, because these precede the creation of the data.
func whole(h *History, keys []string) func(yield func(*Op, []Seen) bool) {
	return func(yield func(*Op, []Seen) bool) {
		for _, o := range h.Ops {
			if o.Kind != Read || o.Result != Done || o.Strong || len(o.Reads) < len(keys) {
				continue
			}
			byKey := map[string]Seen{}
			for _, r := range o.Reads {
				byKey[r.Key] = r
			}
			all, found := make([]Seen, 0, len(keys)), false
			for _, k := range keys {
				if r, ok := byKey[k]; ok {
					all, found = append(all, r), found || r.Found
				}
			}
			if found && len(all) == len(keys) && !yield(o, all) {
				return
			}
		}
	}
}

// number parses the number at the start of a value. The suffix after a space only makes values
// unique, for the benefit of Zones and Linear.
func (s Seen) number() (int64, error) {
	n, _, _ := strings.Cut(s.Value, " ")
	return strconv.ParseInt(n, 10, 64)
}

// Bank checks that every read of all accounts sees the correct sum and no negative balance.
// Transfers may cross banks, and never overdraw an account. The accounts of a bank are created
// atomically, and initially add up to total.
func Bank(h *History, banks [][]string, total int64) []Finding {
	var findings []Finding
	found := func(key, text string, o *Op) {
		if len(findings) < findingsMax {
			findings = append(findings, Finding{Check: "bank", Key: key, Text: text, Ops: ops(o)})
		}
	}
	accounts := slices.Concat(banks...)
	for o, all := range whole(h, accounts) {
		var sum, opened int64
		for _, b := range banks {
			of := all[:len(b)]
			all = all[len(b):]
			for _, r := range of {
				n, err := r.number()
				if r.Found && err != nil || n < 0 {
					found(r.Key, fmt.Sprintf("account %s holds %q", printable(r.Key), r.Value), o)
				}
				sum += n
			}
			if slices.ContainsFunc(of, func(r Seen) bool { return r.Found }) {
				opened++
			}
		}
		if sum != total*opened {
			found(accounts[0], fmt.Sprintf("the accounts of %d banks hold %d, not %d", opened, sum, total*opened), o)
		}
	}
	return findings
}

// Twins checks that both counters of each pair are equal in every snapshot. Every transaction adds
// the same amount to both.
func Twins(h *History, twins [][2]string) []Finding {
	var findings []Finding
	for _, pair := range twins {
		for o, all := range whole(h, pair[:]) {
			if all[0].Value != all[1].Value && len(findings) < findingsMax {
				findings = append(findings, Finding{
					Check: "twins", Key: pair[0], Text: fmt.Sprintf("%s and %s differ", all[0], all[1]), Ops: ops(o),
				})
			}
		}
	}
	return findings
}

// Ring checks that the keys form a single cycle in every snapshot. Each value is the index of the
// next key, and transactions only reorder the ring.
func Ring(h *History, keys []string) []Finding {
	var findings []Finding
	for o, all := range whole(h, keys) {
		at, steps, broken := 0, 0, ""
		for ; steps < len(keys) && broken == "" && (steps == 0 || at != 0); steps++ {
			next, err := all[at].number()
			if err != nil || next < 0 || next >= int64(len(keys)) {
				broken = fmt.Sprintf("%s leads nowhere: %q", printable(keys[at]), all[at].Value)
			}
			at = int(next)
		}
		if broken == "" && (at != 0 || steps < len(keys)) {
			broken = fmt.Sprintf("from %s it takes %d steps to come to position %d, not %d to come back", printable(keys[0]), steps, at, len(keys))
		}
		if broken != "" && len(findings) < findingsMax {
			findings = append(findings, Finding{Check: "ring", Key: keys[0], Text: broken, Ops: ops(o)})
		}
	}
	return findings
}

// Predicates checks commits that found a set of spans empty and inserted a key into one of them.
// Such keys are never deleted, so at most one commit per set of spans may succeed.
func Predicates(h *History) []Finding {
	var findings []Finding
	first := map[string]*Op{}
	for _, o := range h.Ops {
		if o.Kind != Commit || o.Result != Done || len(o.Scanned) == 0 {
			continue
		}
		var spans strings.Builder
		empty, into := true, false
		for _, s := range o.Scanned {
			fmt.Fprintf(&spans, "%q-%q ", s.Span.Start, s.Span.End)
			empty = empty && len(s.Rows) == 0
			into = into ||
				slices.ContainsFunc(o.Change.Writes, func(w kv.Write) bool {
					return w.Kind == kv.WritePut && s.Span.Contains(w.Key)
				})
		}
		if !empty || !into {
			continue
		}
		other := first[spans.String()]
		if other == nil {
			first[spans.String()] = o
		} else if len(findings) < findingsMax {
			findings = append(findings, Finding{Check: "predicates", Key: string(o.Scanned[0].Span.Start), Text: "both commits found the same spans empty and inserted a key into them", Ops: ops(other, o)})
		}
	}
	return findings
}

// Sideband checks operations whose client had learned of a version out of band, for a key that is
// never deleted. A later snapshot must not be older than that version, and a later commit must be
// newer. A read of the key at or after the version's timestamp must return that version or a newer
// one.
func Sideband(h *History) []Finding {
	var findings []Finding
	for _, o := range h.Ops {
		if o.Result != Done {
			continue
		}
		for _, told := range o.Told {
			if text := o.missed(told); text != "" && len(findings) < findingsMax {
				findings = append(findings, Finding{Check: "sideband", Key: told.Key, Text: text, Ops: ops(o)})
			}
		}
	}
	return findings
}

// missed describes how an operation contradicts a version that its client knew of, or returns "".
func (o *Op) missed(told Seen) string {
	switch {
	case o.Kind == Commit && o.Timestamp <= told.Version:
		return fmt.Sprintf("it committed at %d, and its client had been told of %s before", uint64(o.Timestamp), told)
	case o.Kind == Commit:
		return ""
	case !o.Strong && !o.Newest && o.Timestamp < told.Version:
		if o.Past {
			return "" // the client chose an earlier timestamp
		}
		return fmt.Sprintf("it read at %d, and its client had been told of %s before", uint64(o.Timestamp), told)
	}
	for _, r := range o.Reads {
		if r.Key == told.Key &&
			(!r.Found || r.Version < told.Version || r.Version == told.Version && r.Value != told.Value) {
			return fmt.Sprintf("it read %s, and its client had been told of %s before", r, told)
		}
	}
	for _, s := range o.Scanned {
		has := slices.ContainsFunc(s.Rows, func(r Seen) bool { return r.Key == told.Key && r.Version >= told.Version })
		if s.Span.Contains(kv.Key(told.Key)) && !has {
			return fmt.Sprintf("its scan lacks %s, of which its client had been told before", told)
		}
	}
	return ""
}
