package wire

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// A call is a request from one partition's leader to another. Calls travel in the messages between
// nodes rather than in batches. They use the same encodings of requests, responses and errors, but
// without frames.

// The first byte of the reply to a call.
const (
	answerResponse = 1
	answerError    = 2
)

// stageRecover is the flag bit for kv.Stage.Recover.
const stageRecover = 1

func appendPrepare(b []byte, q *kv.Prepare) []byte {
	if q.InMemory {
		b = append(b, partLock)
	} else {
		b = append(b, partPrepare)
	}
	b = append(b, q.ID[:]...)
	b = binary.AppendUvarint(b, uint64(q.Term))
	b = appendTimestamp(b, q.AsOf)
	b = append(b, q.Age[:]...)
	b = binary.AppendUvarint(b, uint64(q.Partition))
	b = kv.AppendBytes(b, q.Anchor)
	b = appendTimestamp(b, q.Start)
	return appendBody(b, q.Reads, q.Spans, q.Writes, nil)
}

func appendStage(b []byte, q *kv.Stage) []byte {
	b = append(append(b, flag(q.Recover, stageRecover)), q.ID[:]...)
	b = appendTimestamp(appendTimestamp(b, q.AsOf), q.Commit)
	return binary.AppendUvarint(b, uint64(q.Term))
}

func decodeStage(r *reader) *kv.Stage {
	flags := r.Byte()
	if flags&^stageRecover != 0 {
		r.fail()
	}
	return &kv.Stage{
		Recover: flags == stageRecover, ID: r.id(), AsOf: r.timestamp(),
		Commit: r.timestamp(), Term: kv.Term(r.Uvarint()),
	}
}

func appendResolve(b []byte, q *kv.Resolve) []byte {
	return appendTimestamp(append(b, q.ID[:]...), q.Commit)
}

func decodeOutcome(r *reader) *kv.OutcomeOf {
	return &kv.OutcomeOf{ID: r.id(), Term: kv.Term(r.Uvarint()), AsOf: r.timestamp(), Anchor: r.Bytes()}
}

func decodeAsk(r *reader) *kv.OutcomeOf {
	ask, at := kv.AskKind(r.Byte()), r.timestamp()
	if ask > kv.AskRead {
		r.fail()
	}
	q := decodeOutcome(r)
	q.Ask = ask
	q.At = at
	return q
}

func decodePrepare(r *reader, part byte) *kv.Prepare {
	q := &kv.Prepare{InMemory: part == partLock}
	q.ID = r.id()
	q.Term = kv.Term(r.Uvarint())
	q.AsOf = r.timestamp()
	q.Age = r.age()
	q.Partition = kv.PartitionID(r.Uvarint())
	q.Anchor = r.Bytes()
	q.Start = r.timestamp()
	q.Reads, q.Spans, q.Writes = decodeBody(r, nil)
	return q
}

// AppendCall appends a request from one node to another. Exactly one operation must be set in q.
func AppendCall(b []byte, q *kv.Request) []byte { return appendRequest(b, q, nil) }

// DecodeCall decodes a request that another node wrote with AppendCall. Trailing bytes are an
// error. Requests from clients must go through DecodeRequest, which rejects node-only operations.
// The result aliases b.
func DecodeCall(b []byte) (*kv.Request, *kv.Error) {
	op, r := new(Op), newReader(b)
	if err := op.decode(&r, lastNodePart); err != nil {
		return nil, err
	}
	return &op.Request, nil
}

// AppendAnswer appends the reply to a call: err if it is not nil, and otherwise the response a. As
// in all encodings of a response, Response.Observed is omitted.
func AppendAnswer(b []byte, a *kv.Response, err *kv.Error) []byte {
	if err == nil {
		return appendResponse(append(b, answerResponse), a, nil)
	}
	return appendError(append(b, answerError), err)
}

// DecodeAnswer decodes a reply written by AppendAnswer. It returns either the response a or the
// remote error answer. If b is malformed, it returns bad instead. The response aliases b.
func DecodeAnswer(b []byte) (a *kv.Response, answer, bad *kv.Error) {
	r := newReader(b)
	switch kind := r.Byte(); kind {
	case answerResponse:
		p := new(Reply)
		if err := DecodeResponse(r.Rest(), p); err != nil {
			return nil, nil, err
		}
		return &p.Response, nil, nil
	case answerError:
		var m kvpb.Error
		if err := proto.Unmarshal(r.Rest(), &m); err != nil {
			return nil, nil, invalid("malformed error in the reply to a call: %v", err)
		}
		return nil, ErrorOf(&m), nil
	default:
		return nil, nil, invalid("the reply to a call has unknown kind %d: expected 1 or 2", kind)
	}
}
