package node

import (
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

func appendDraw(b []byte, q *core.Draw) []byte {
	if q.Epoch == 0 {
		return words(append(b, wireDraw), q.Seq, uint64(q.Count), uint64(q.Loop))
	}
	return words(append(b, wireBoundDraw), q.Seq, uint64(q.Count), uint64(q.Loop), q.Epoch)
}

func decodeDraw(d *kv.Decoder, kind byte) *core.Draw {
	q := &core.Draw{Seq: word(d), Count: uint32(d.Uvarint(1<<32 - 1)), Loop: loopNumber(d)}
	if kind == wireBoundDraw {
		q.Epoch = word(d)
		if q.Epoch == 0 {
			d.Fail("a timestamp request lacks its epoch")
		}
	}
	return q
}

func appendGrant(b []byte, g *core.Grant) []byte {
	if g.Pause == 0 {
		return words(append(b, wireGrant), g.Seq, uint64(g.First), uint64(g.Count), uint64(g.Loop))
	}
	return words(append(b, wirePacedGrant), g.Seq, uint64(g.First), uint64(g.Count), uint64(g.Loop), uint64(g.Pause))
}

func decodeGrant(d *kv.Decoder, kind byte) *core.Grant {
	g := &core.Grant{
		Seq:   word(d),
		First: kv.Timestamp(word(d)),
		Count: uint32(d.Uvarint(1<<32 - 1)),
		Loop:  loopNumber(d),
	}
	if kind == wirePacedGrant {
		g.Pause = time.Duration(d.Uvarint(uint64(time.Second))) // leaves room to raise oraclePauseMax
		if g.Pause == 0 {
			d.Fail("a paced grant has no pause")
		}
	}
	return g
}
