package node

import (
	"time"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
)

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
