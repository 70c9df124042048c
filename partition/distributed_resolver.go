package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/txn"
)

// resolver ensures that the participants of committed transactions convert their locks into
// versions.
type resolver struct {
	*services
	remote  *remoteRequests
	records map[kv.TxID]*record // iteration results must be sorted
}

// record represents the record of a committed transaction at its anchor. It sends Resolve to each
// participant until all have confirmed, and then proposes its own deletion (rules H7, H8).
type record struct {
	in           *resolver
	attempt      kv.Attempt
	timestamp    kv.Timestamp
	participants []mvcc.Participant
	acks         *txn.AckSet // participants that have confirmed
}

func (rv *resolver) add(r *record) {
	rv.records[r.attempt.ID] = r
	for i := range r.participants {
		r.retry(i)
	}
}

func (r *record) retry(i int) {
	if !r.acks.Has(i) {
		r.in.remote.send(&kv.Request{
			Partition: r.participants[i].Partition,
			Resolve:   &kv.Resolve{ID: r.attempt.ID, Commit: r.timestamp},
		}, r, i)
	}
}

func (r *record) handleResponse(i int, _ *kv.Response, err *kv.Error) {
	if err != nil {
		r.in.remote.retryLater(r, i)
		return
	}
	if r.acks.Answered(i) {
		r.in.proposals.AddDeferred(&forget{r})
	}
}

// forget is the command that deletes a transaction's record. The outcome remains available, because
// the version at the anchor key carries the transaction ID (rule I2).
type forget struct{ r *record }

func (f *forget) command() *command.Command {
	return &command.Command{
		Kind:    command.KindForget,
		Attempt: kv.Attempt{ID: f.r.attempt.ID, Anchor: f.r.attempt.Anchor},
	}
}

func (f *forget) EncodedLen() int { return 1 + len(kv.TxID{}) + command.BytesLen(f.r.attempt.Anchor) }

func (f *forget) Append(dst []byte) []byte { return command.Append(dst, f.command()) }

func (f *forget) Taken() {}

func (f *forget) Committed() bool { return false }

func (f *forget) Applied() { delete(f.r.in.records, f.r.attempt.ID) }
