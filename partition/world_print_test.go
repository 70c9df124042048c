package partition

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// This file formats the requests, responses and log entries in a world's trace.

func stamp(ts kv.Timestamp) string {
	if ts == txn.Strong {
		return "newest"
	}
	if ts.UnixMillis() == 0 {
		return strconv.FormatUint(uint64(ts), 10)
	}
	s := fmt.Sprintf("%d.%03ds", ts.UnixMillis()/1000, ts.UnixMillis()%1000)
	if ts.Counter() > 0 {
		s += fmt.Sprintf("+%d", ts.Counter())
	}
	return s
}

func describe(t *view.Task) string {
	to := "evaluate"
	if t.Serve {
		to = fmt.Sprintf("serve r%d", t.Request)
		if t.Follows() {
			to = fmt.Sprintf("follow r%d", t.Request)
		}
	}
	switch look := t.Look.(type) {
	case *view.Search:
		return "the index of lifetimes"
	case *view.Lifetimes:
		return fmt.Sprintf("the lifetimes of %s", look.Keys)
	}
	switch {
	case t.Known != nil:
		return to + " what is known"
	case t.Restore != nil:
		return "read what is locked"
	case t.Look != nil:
		return "the values of locks"
	case t.Ahead != nil:
		return "encode"
	case t.Read != nil:
		return fmt.Sprintf("%s %s at %s", to, t.Read.Keys, stamp(t.At))
	case t.Scan != nil:
		return fmt.Sprintf("%s %s-%s at %s", to, t.Scan.Span.Start, t.Scan.Span.End, stamp(t.At))
	case t.Lookup != nil:
		return fmt.Sprintf("look for id %d at %s", t.Lookup.ID[15], t.Lookup.Anchor)
	}
	e := t.Evaluation
	s := fmt.Sprintf("%s newest %s", to, e.Newest)
	for _, m := range e.Keys {
		if !m.IsCheck() {
			s += fmt.Sprintf(" %s>%s?", m.Key, stamp(e.Start))
		}
	}
	for _, x := range e.Spans {
		s += fmt.Sprintf(" %s-%s>%s?", x.Start, x.End, stamp(e.Start))
	}
	return s
}

func describeCall(q *kv.Request) string {
	switch {
	case q.Prepare != nil:
		s := fmt.Sprintf("prepare id %d", q.Prepare.ID[15])
		if q.Prepare.InMemory {
			s = fmt.Sprintf("lock id %d", q.Prepare.ID[15])
		}
		for _, m := range q.Prepare.Reads {
			s += " read " + string(m.Key)
		}
		for _, x := range q.Prepare.Spans {
			s += fmt.Sprintf(" span %s-%s", x.Start, x.End)
		}
		for i := range q.Prepare.Writes {
			s += " write " + string(q.Prepare.Writes[i].Key)
		}
		return s
	case q.Read != nil:
		return fmt.Sprintf("is %s unchanged from %s to %s", string(q.Read.Keys[0]), stamp(q.Read.Unchanged), stamp(q.Read.Timestamp))
	case q.Stage != nil && q.Stage.Recover:
		return fmt.Sprintf("is id %d staged at %s in term %d", q.Stage.ID[15], stamp(q.Stage.Commit), q.Stage.Term)
	case q.Stage != nil:
		return fmt.Sprintf("stage id %d at %s in term %d", q.Stage.ID[15], stamp(q.Stage.Commit), q.Stage.Term)
	case q.Resolve != nil && q.Resolve.Commit == 0:
		return fmt.Sprintf("resolve id %d, aborted", q.Resolve.ID[15])
	case q.Resolve != nil:
		return fmt.Sprintf("resolve id %d, committed at %s", q.Resolve.ID[15], stamp(q.Resolve.Commit))
	}
	o := q.Outcome
	return fmt.Sprintf("%s id %d at %s", map[kv.AskKind]string{
		kv.AskWound: "wound", kv.AskQuery: "what of", kv.AskRead: "at " + stamp(o.At) + " what of",
	}[o.Ask], o.ID[15], o.Anchor)
}

func row(r *kv.Row) string {
	s := fmt.Sprintf("%s=%s@%s", r.Key, r.Value, stamp(r.Version))
	if r.Life != nil {
		s += fmt.Sprintf(" (%v from %s)", r.Life.TTL, stamp(r.Life.Start))
	}
	return s
}

func answer(resp *kv.Response, err *kv.Error) string {
	if err != nil {
		s := err.Kind.String()
		if err.Kind == kv.Expectation {
			if err.Actual == nil {
				return s + ": absent"
			}
			return s + ": " + row(err.Actual)
		}
		if err.Key != nil {
			s += " at " + string(err.Key)
		}
		if err.Kind == kv.StaleTerm {
			s += fmt.Sprintf(", now %d", err.Term)
		}
		return s
	}
	var parts []string
	switch resp.Outcome {
	case kv.OutcomeAborted:
		return "outcome aborted"
	case kv.OutcomeCommitted:
		parts = append(parts, "outcome committed")
	}
	for i := range resp.Rows {
		parts = append(parts, row(&resp.Rows[i]))
	}
	for i := range resp.Changes {
		c := &resp.Changes[i]
		change := row(&c.Row)
		if c.Deleted {
			change = fmt.Sprintf("%s deleted at %s", c.Key, stamp(c.Version))
		}
		if c.Previous != nil {
			change += " over " + row(c.Previous)
		}
		parts = append(parts, change)
	}
	for i, ok := range resp.Found {
		if !ok {
			parts = append(parts, fmt.Sprintf("[%d] absent", i))
		}
	}
	if resp.Count > 0 {
		parts = append(parts, fmt.Sprintf("count %d", resp.Count))
	}
	if resp.Resume != nil {
		parts = append(parts, "resume "+string(resp.Resume))
	}
	if resp.Sums != nil {
		parts = append(parts, fmt.Sprintf("sums %d", resp.Sums))
	}
	if resp.Pending {
		parts = append(parts, "pending")
	}
	if resp.Since != 0 {
		parts = append(parts, "from "+stamp(resp.Since))
	}
	return strings.Join(append(parts, "at "+stamp(resp.Timestamp)), " ")
}

func describeEntry(data []byte) string {
	var parts []string
	err := command.Each(data, func(c *command.Command) *kv.Error {
		switch c.Kind {
		case command.KindWrite:
			s := fmt.Sprintf("write{id %d at %s:", c.ID[15], stamp(c.Timestamp))
			for _, v := range c.Versions {
				if v.Tombstone {
					s += fmt.Sprintf(" %s deleted", v.Key)
				} else {
					s += fmt.Sprintf(" %s=%s", v.Key, v.Value)
				}
			}
			parts = append(parts, s+"}")
		case command.KindPrepare, command.KindRecord, command.KindResolve, command.KindFold, command.KindForget, command.KindBarrier, command.KindStage, command.KindDecide:
			parts = append(parts, describeTransaction(c))
		case command.KindSeal:
			parts = append(parts, "seal")
		case command.KindGC:
			parts = append(parts, "setGC{"+stamp(c.Timestamp)+"}")
		case command.KindHorizon:
			parts = append(parts, "setHorizon{"+stamp(c.Timestamp)+"}")
		case command.KindDigest:
			parts = append(parts, fmt.Sprintf("digest{%d}", c.Digest))
		case command.KindDescriptor:
			parts = append(parts, fmt.Sprintf("descriptor{%d replaces %d}", c.Descriptor.Generation, c.Generation))
		}
		return nil
	})
	if err != nil {
		return err.Error()
	}
	return strings.Join(parts, " ")
}

func describeTransaction(c *command.Command) string {
	s := fmt.Sprintf("id %d", c.ID[15])
	for i := range c.Locks {
		switch k := &c.Locks[i]; {
		case k.Strength == mvcc.Shared && len(k.End) > 0:
			s += fmt.Sprintf(" shared %s-%s", k.Key, k.End)
		case k.Strength == mvcc.Shared:
			s += fmt.Sprintf(" shared %s", k.Key)
		case k.Write == kv.WriteDelete:
			s += fmt.Sprintf(" %s deleted", k.Key)
		case k.Write == kv.WriteAdd:
			a, _ := command.DecodeAddition(k.Value)
			s += fmt.Sprintf(" %s%+d", k.Key, a.Delta)
		case k.Write == kv.WritePut:
			s += fmt.Sprintf(" %s=%s", k.Key, k.Value)
		default:
			s += fmt.Sprintf(" %s", k.Key)
		}
	}
	for _, v := range c.Versions {
		if v.Tombstone {
			s += fmt.Sprintf(" %s deleted", v.Key)
		} else {
			s += fmt.Sprintf(" %s=%s", v.Key, v.Value)
		}
	}
	switch c.Kind {
	case command.KindPrepare:
		return "prepare{" + s + "}"
	case command.KindRecord:
		for _, p := range c.Participants {
			s += fmt.Sprintf(" p%d", p.Partition)
		}
		return "record{" + s + " at " + stamp(c.Timestamp) + "}"
	case command.KindStage:
		for _, p := range c.Participants {
			s += fmt.Sprintf(" p%d/%d", p.Partition, p.Term)
		}
		return "stage{" + s + " at " + stamp(c.Timestamp) + "}"
	case command.KindDecide:
		for _, p := range c.Participants {
			s += fmt.Sprintf(" p%d", p.Partition)
		}
		if c.Timestamp == 0 {
			return "decide{" + s + " aborted}"
		}
		return "decide{" + s + " at " + stamp(c.Timestamp) + "}"
	case command.KindResolve, command.KindFold:
		if c.Timestamp == 0 {
			return "drop{" + s + "}"
		}
		if c.First {
			s += " first"
		}
		return "resolve{" + s + " at " + stamp(c.Timestamp) + "}"
	case command.KindForget:
		return "forget{" + s + "}"
	}
	return "barrier{}"
}
