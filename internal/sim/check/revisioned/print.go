package revisioned

import (
	"fmt"
	"strings"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// String formats an operation as one line.
func (o *Op) String() string {
	l := fmt.Sprintf("[%s..%s] client %d %s", clock(o.Call), clock(o.Return), o.Client, Asked(o.Asked))
	switch {
	case o.Answer != nil:
		return l + " => " + Answered(o.Answer)
	case o.Refused != 0:
		return l + " => refused: " + o.Refused.String()
	}
	return l + " => unknown"
}

func clock(t check.Time) string {
	if t == check.Never {
		return "never"
	}
	return fmt.Sprintf("%.6f", float64(t)/1e9)
}

// Asked formats a request as one line.
func Asked(q *kv.RevisionedRequest) string {
	local := ""
	if q.Local {
		local = " anywhere"
	}
	switch {
	case q.Receipt != nil:
		return fmt.Sprintf("receipt of %v", q.Receipt.ID)
	case q.ID.Seq != 0:
		write := *q
		write.ID = kv.WriteID{}
		return fmt.Sprintf("%v %s", q.ID, Asked(&write))
	case q.Range != nil:
		return askedRange(q.Range) + local
	case q.Transaction != nil:
		return askedTransaction(q.Transaction)
	case q.Compact != nil:
		return fmt.Sprintf("compact %d", q.Compact.Revision)
	case q.Changes != nil:
		return fmt.Sprintf("changes of %s after %d", keys(q.Changes.Keys), q.Changes.After)
	case q.Lease != nil:
		return askedLease(q.Lease)
	case q.Digest != nil:
		return fmt.Sprintf("digest at %d", q.Digest.Revision) + local
	case q.Jump != nil:
		return fmt.Sprintf("jump to %d", q.Jump.To)
	case q.State != nil:
		return "state"
	}
	return "nothing"
}

func askedRange(q *kv.Range) string {
	l := "range " + keys(q.Keys)
	if q.Revision != 0 {
		l += fmt.Sprintf(" at %d", q.Revision)
	}
	if q.Limit != 0 {
		l += fmt.Sprintf(" limit %d", q.Limit)
	}
	if q.Sort != 0 || q.Descending {
		l += fmt.Sprintf(" sort %d descending %t", q.Sort, q.Descending)
	}
	if q.ModMin+q.ModMax+q.CreateMin+q.CreateMax != 0 {
		l += fmt.Sprintf(" changed %d-%d created %d-%d", q.ModMin, q.ModMax, q.CreateMin, q.CreateMax)
	}
	if q.CountOnly {
		l += " count"
	}
	return l
}

func askedTransaction(t *kv.Transaction) string {
	l := "transaction"
	for _, c := range t.Compares {
		l += fmt.Sprintf(" if %s of %s %s %d%q",
			[...]string{"version", "creation", "revision", "value", "lease"}[c.Target], keys(c.Keys),
			[...]string{"=", ">", "<", "!="}[c.Result], c.Number, c.Value)
	}
	l += " then" + askedOperations(t.Then)
	if len(t.Else) > 0 {
		l += " else" + askedOperations(t.Else)
	}
	return l
}

func askedOperations(ops []kv.Operation) (l string) {
	for _, op := range ops {
		switch {
		case op.Range != nil:
			l += " " + askedRange(op.Range)
		case op.Put != nil:
			l += fmt.Sprintf(" put %s=%q", keys(kv.Keys{Key: op.Put.Key}), op.Put.Value)
			if op.Put.Lease != 0 {
				l += fmt.Sprintf(" lease %d", op.Put.Lease)
			}
			if op.Put.KeepValue || op.Put.KeepLease {
				l += fmt.Sprintf(" keep value %t lease %t", op.Put.KeepValue, op.Put.KeepLease)
			}
		case op.Delete != nil:
			l += " delete " + keys(op.Delete.Keys)
		case op.Transaction != nil:
			l += " (" + askedTransaction(op.Transaction) + ")"
		}
	}
	return l
}

func askedLease(q *kv.LeaseRequest) string {
	switch {
	case q.Grant != nil:
		return fmt.Sprintf("grant lease %d for %v", q.Grant.ID, q.Grant.TTL)
	case q.Revoke != 0:
		return fmt.Sprintf("revoke lease %d", q.Revoke)
	case len(q.Renew) > 0:
		return fmt.Sprintf("renew leases %v", q.Renew)
	case q.Look != nil:
		return fmt.Sprintf("look at lease %d", q.Look.ID)
	}
	return "list leases"
}

// Answered formats a response as one line.
func Answered(a *kv.RevisedAnswer) string {
	l := fmt.Sprintf("revision %d", a.Revision)
	if a.Compacted != 0 {
		l += fmt.Sprintf(" compacted %d", a.Compacted)
	}
	l += answeredResult(&a.Result)
	if a.Succeeded || len(a.Results) > 0 {
		l += answeredResults(a.Succeeded, a.Results)
	}
	for _, c := range a.Changes {
		l += " " + change(&c)
	}
	for _, x := range a.Leases {
		l += fmt.Sprintf(" lease %d of %v has %v", x.ID, x.TTL, x.Left)
	}
	return l
}

func answeredResults(succeeded bool, results []kv.Result) string {
	l := fmt.Sprintf(" %t", succeeded)
	for _, r := range results {
		l += " {" + answeredResult(&r) + " }"
	}
	return l
}

func answeredResult(r *kv.Result) (l string) {
	if r.Count != 0 || r.More {
		l = fmt.Sprintf(" %d keys, more %t", r.Count, r.More)
	}
	if len(r.Rows) > 0 {
		l += " " + shown(r.Rows)
	}
	if r.Transaction != nil {
		l += answeredResults(r.Transaction.Succeeded, r.Transaction.Results)
	}
	return l
}

func change(c *kv.Change) string {
	if c.Deleted {
		return fmt.Sprintf("%s deleted@%d", user(c.Key), c.ModRevision)
	}
	return row(&c.KeyValue)
}

func row(r *kv.KeyValue) string {
	l := fmt.Sprintf("%s=%s@%d created %d version %d", user(r.Key), r.Value, r.ModRevision, r.CreateRevision, r.Version)
	if r.Lease != 0 {
		l += fmt.Sprintf(" lease %d", r.Lease)
	}
	return l
}

func shown(rows []kv.KeyValue) string {
	all := make([]string, len(rows))
	for i := range rows {
		all[i] = row(&rows[i])
	}
	return "[" + strings.Join(all, ", ") + "]"
}

func keys(k kv.Keys) string {
	if len(k.End) == 0 {
		return user(k.Key)
	}
	return user(k.Key) + "-" + user(k.End)
}

// user quotes a full key without its keyspace prefix.
func user(k kv.Key) string {
	if len(k) < kv.KeyspacePrefixBytes {
		return fmt.Sprintf("%q", []byte(k))
	}
	return fmt.Sprintf("%q", []byte(k[kv.KeyspacePrefixBytes:]))
}
