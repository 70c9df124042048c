package node

import (
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

func appendTimestampRequest(b []byte, q *core.TimestampRequest) []byte {
	if q.Epoch == 0 {
		return words(append(b, wireTimestampRequest), q.Seq, uint64(q.Count), uint64(q.Loop))
	}
	return words(append(b, wireBoundTimestampRequest), q.Seq, uint64(q.Count), uint64(q.Loop), q.Epoch)
}

func decodeTimestampRequest(d *kv.Decoder, kind byte) *core.TimestampRequest {
	q := &core.TimestampRequest{Seq: word(d), Count: uint32(d.Uvarint(1<<32 - 1)), Loop: loopNumber(d)}
	if kind == wireBoundTimestampRequest {
		q.Epoch = word(d)
		if q.Epoch == 0 {
			d.Fail("a timestamp request lacks its epoch")
		}
	}
	return q
}

func appendTimestampGrant(b []byte, g *core.TimestampGrant) []byte {
	if g.Pause == 0 {
		return words(append(b, wireTimestampGrant), g.Seq, uint64(g.First), uint64(g.Count), uint64(g.Loop))
	}
	return words(append(b, wirePacedTimestampGrant), g.Seq, uint64(g.First), uint64(g.Count), uint64(g.Loop),
		uint64(g.Pause))
}

func decodeTimestampGrant(d *kv.Decoder, kind byte) *core.TimestampGrant {
	g := &core.TimestampGrant{
		Seq:   word(d),
		First: kv.Timestamp(word(d)),
		Count: uint32(d.Uvarint(1<<32 - 1)),
		Loop:  loopNumber(d),
	}
	if kind == wirePacedTimestampGrant {
		g.Pause = time.Duration(d.Uvarint(uint64(time.Second))) // leaves room to raise oraclePauseMax
		if g.Pause == 0 {
			d.Fail("a paced grant has no pause")
		}
	}
	return g
}
