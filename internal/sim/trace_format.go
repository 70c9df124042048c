package sim

import (
	"fmt"
	"reflect"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/sim/check/revisioned"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
)

// describe formats a message as one line of the trace.
func describe(m *node.Message) string {
	switch {
	case m.Heartbeat != nil:
		return fmt.Sprintf("heartbeat inc %d sent %d", m.Heartbeat.Incarnation, m.Heartbeat.Sent)
	case m.Ack != nil:
		return fmt.Sprintf("support inc %d epoch %x sent %d", m.Ack.Incarnation, m.Ack.Epoch, m.Ack.Sent)
	case m.Raft != nil:
		x := m.Raft.Message
		l := fmt.Sprintf("p%d %s %d>%d term %d index %d logterm %d commit %d", m.Raft.Partition, x.GetType(),
			x.GetFrom(), x.GetTo(), x.GetTerm(), x.GetIndex(), x.GetLogTerm(), x.GetCommit())
		if x.GetReject() {
			l += " reject"
		}
		if n := len(x.GetEntries()); n > 0 {
			l += fmt.Sprintf(" entries %d..%d", x.GetEntries()[0].GetIndex(), x.GetEntries()[n-1].GetIndex())
		}
		for _, e := range x.GetEntries() {
			if cc := (&raftpb.ConfChangeV2{}); e.GetType() == raftpb.EntryConfChangeV2 &&
				proto.Unmarshal(e.GetData(), cc) == nil {
				l += fmt.Sprintf(" %d changes the configuration: %q", e.GetIndex(),
					raftpb.ConfChangesToString(cc.GetChanges()))
			}
		}
		if m.Raft.Tag != 0 {
			l += fmt.Sprintf(" tag %x", m.Raft.Tag)
		}
		if len(x.GetContext()) > 0 {
			l += fmt.Sprintf(" context %x", x.GetContext())
		}
		return l
	case m.ClockQuery != nil:
		return "clock query"
	case m.ClockReply != nil:
		return fmt.Sprintf("clock %+v", *m.ClockReply)
	case m.Health != nil:
		return fmt.Sprintf("health %+v", *m.Health)
	case m.Inquiry != nil:
		return fmt.Sprintf("inquiry %+v", *m.Inquiry)
	case m.InquiryResponse != nil:
		return fmt.Sprintf("inquiry response %+v", *m.InquiryResponse)
	case m.TimestampRequest != nil:
		return fmt.Sprintf("draw %+v", *m.TimestampRequest)
	case m.TimestampGrant != nil:
		return fmt.Sprintf("grant %+v", *m.TimestampGrant)
	case m.Report != nil:
		return "report"
	case m.Order != nil && m.Order.ChangeReplicas != nil:
		return fmt.Sprintf("order %+v", *m.Order.ChangeReplicas)
	case m.Order != nil && m.Order.Freeze != nil:
		return fmt.Sprintf("order freeze %+v", *m.Order.Freeze)
	case m.Frozen != nil:
		return fmt.Sprintf("frozen %+v", *m.Frozen)
	case m.Order != nil:
		return "order"
	case m.OrderDone != nil:
		return fmt.Sprintf("order done %+v", *m.OrderDone)
	case m.Digest != nil:
		return fmt.Sprintf("digest %+v", *m.Digest)
	case m.RemoteRequest != nil && m.RemoteRequest.Request == nil:
		return fmt.Sprintf("call %x finds p%d", m.RemoteRequest.Number, m.RemoteRequest.Find)
	case m.RemoteRequest != nil:
		return fmt.Sprintf("call %x %s", m.RemoteRequest.Number, describeRequest(m.RemoteRequest.Request, nil))
	case m.RemoteResponse != nil:
		return fmt.Sprintf("call %x done %s", m.RemoteResponse.Number,
			describeAnswer(answer{response: m.RemoteResponse.Response, err: m.RemoteResponse.Err}))
	case m.Checksum != nil:
		return fmt.Sprintf("checksum %+v", *m.Checksum)
	case m.Transactions != nil:
		return fmt.Sprintf("transactions %+v", *m.Transactions)
	case m.Closed != nil:
		return fmt.Sprintf("closed %+v", *m.Closed)
	case m.Retain != nil:
		return fmt.Sprintf("retain %+v", *m.Retain)
	case m.ClosedGap != nil:
		return fmt.Sprintf("closed gap %+v", *m.ClosedGap)
	}
	return kindOf(*m)
}

// kindOf names a message or request that has no format of its own, by its first pointer that is set.
func kindOf(union any) string {
	for field, value := range reflect.ValueOf(union).Fields() {
		if value.Kind() == reflect.Pointer && !value.IsNil() {
			return field.Name
		}
	}
	return "nothing"
}

// describeRequest formats a request as one line.
func describeRequest(r *kv.Request, a *kv.AdminRequest) string {
	switch {
	case a != nil:
		return "admin"
	case r.Read != nil:
		return fmt.Sprintf("p%d read %q at %d%s", r.Partition, r.Read.Keys,
			uint64(r.Read.Timestamp), describeStale(r.Read.Stale))
	case r.Scan != nil:
		return fmt.Sprintf("p%d scan %q-%q at %d%s", r.Partition, r.Scan.Span.Start, r.Scan.Span.End,
			uint64(r.Scan.Timestamp), describeStale(r.Scan.Stale))
	case r.Commit != nil:
		c := r.Commit
		l := fmt.Sprintf("p%d commit %.8s term %d asof %d start %d reads %d spans %d", r.Partition, c.ID, c.Term, uint64(c.AsOf), uint64(c.Start), len(c.Reads), len(c.Spans))
		for _, w := range c.Writes {
			l += fmt.Sprintf(" %q", w.Key)
		}
		for _, p := range c.Parts {
			l += fmt.Sprintf(" part p%d reads %d spans %d", p.Partition, len(p.Reads), len(p.Spans))
			for _, w := range p.Writes {
				l += fmt.Sprintf(" %q", w.Key)
			}
		}
		return l
	case r.Outcome != nil:
		return fmt.Sprintf("p%d outcome %.8s term %d ask %d at %d", r.Partition, r.Outcome.ID,
			r.Outcome.Term, r.Outcome.Ask, uint64(r.Outcome.At))
	case r.Prepare != nil:
		return fmt.Sprintf("p%d prepare %.8s term %d of p%d, %d writes", r.Partition, r.Prepare.ID,
			r.Prepare.Term, r.Prepare.Partition, len(r.Prepare.Writes))
	case r.Stage != nil:
		return fmt.Sprintf("p%d stage %.8s at %d in term %d, recover %t", r.Partition, r.Stage.ID,
			uint64(r.Stage.Commit), r.Stage.Term, r.Stage.Recover)
	case r.Revisioned != nil:
		return fmt.Sprintf("p%d %s", r.Partition, revisioned.Asked(r.Revisioned))
	case r.Resolve != nil:
		return fmt.Sprintf("p%d resolve %.8s at %d", r.Partition, r.Resolve.ID, uint64(r.Resolve.Commit))
	}
	return fmt.Sprintf("p%d %s", r.Partition, kindOf(*r))
}

// commandNames names the log commands that belong to a transaction.
var commandNames = map[command.Kind]string{
	command.KindWrite: "write", command.KindPrepare: "prepare",
	command.KindRecord: "record", command.KindStage: "stage",
	command.KindResolve: "resolve", command.KindForget: "forget",
	command.KindDecide: "decide", command.KindFold: "fold",
	command.KindExpire: "expire", command.KindAdopt: "adopt",
}

// describeCommand formats a transaction's log command as one line. It returns "" for other commands.
func describeCommand(c *command.Command) string {
	name := commandNames[c.Kind]
	if name == "" {
		return ""
	}
	l := fmt.Sprintf("%s %.8s at %d", name, c.ID, uint64(c.Timestamp))
	for _, v := range c.Versions {
		l += fmt.Sprintf(" %q", v.Key)
	}
	for _, x := range c.Expired {
		l += fmt.Sprintf(" %q@%d", x.Key, uint64(x.Version))
	}
	for _, x := range c.Adopted {
		l += fmt.Sprintf(" %q@%d", x.Key, uint64(x.Timestamp))
	}
	for _, k := range c.Locks {
		l += fmt.Sprintf(" lock %q", k.Key)
	}
	return l
}

func describeStale(s kv.Stale) (l string) {
	if s.Follower {
		l = " anywhere"
	}
	if s.NotBefore != 0 {
		l += fmt.Sprintf(" not before %d", uint64(s.NotBefore))
	}
	return l
}

// describeAnswer formats a response as one line.
func describeAnswer(a answer) string {
	switch {
	case a.err != nil:
		return a.err.Error()
	case a.response == nil:
		return "admin"
	case a.response.Revisioned != nil:
		return revisioned.Answered(a.response.Revisioned)
	}
	r := a.response
	l := fmt.Sprintf("at %d in term %d", uint64(r.Timestamp), r.Term)
	switch r.Outcome {
	case kv.OutcomeCommitted:
		l += " committed"
	case kv.OutcomeAborted:
		l += " aborted"
	}
	for _, row := range r.Rows {
		l += fmt.Sprintf(" %q=%q@%d", row.Key, row.Value, uint64(row.Version))
	}
	return l
}
