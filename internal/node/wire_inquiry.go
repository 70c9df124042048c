package node

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

func appendInquiry(b []byte, q *replication.Inquiry) []byte {
	return words(b, q.Incarnation, q.Seq, uint64(q.Observed), uint64(q.Requester), uint64(q.Supporter), q.Epoch)
}

func decodeInquiry(d *kv.Decoder) *replication.Inquiry {
	return &replication.Inquiry{
		Incarnation: word(d),
		Round:       replication.Round{Seq: word(d), Observed: kv.Timestamp(word(d))},
		Requester:   loopNumber(d),
		Supporter:   loopNumber(d),
		Epoch:       word(d),
	}
}
