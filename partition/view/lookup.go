package view

import (
	"strconv"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/limits"
)

// Lookup checks whether a transaction has committed. It searches the anchor key for a version above
// AsOf that carries the transaction's ID (rule I9).
type Lookup struct {
	Anchor kv.Key
	ID     kv.TxID
	AsOf   kv.Timestamp
	Sums   []kv.Key // keys of WriteAdds whose sums a duplicate commit must return
}

func (l *Lookup) execute(r *mvcc.Reader, p kv.PartitionID) *Result {
	gc, horizon, ok, err := r.Retained(p)
	if err != nil {
		return Failed(err)
	}
	kept, still := r.Replica(p)
	if !ok || !still {
		return Failed(replicaRemoved(p))
	}
	applied := limits.Limits{Partition: p, Descriptor: kept.Descriptor}
	if err := applied.CheckKeys(append([]kv.Key{l.Anchor.OutcomeKey()}, l.Sums...)...); err != nil {
		return Failed(err)
	}
	res := &Result{Horizon: horizon}
	c, ok, err := r.FindOutcome(l.Anchor.OutcomeKey(), l.ID, l.AsOf)
	if err != nil {
		return Failed(err)
	}
	if !ok {
		return res
	}
	res.Committed = c
	for _, k := range l.Sums {
		v, ok, err := r.Get(k, c)
		if err != nil {
			return Failed(err)
		}
		if (!ok || v.Timestamp != c) && c <= gc {
			// The WriteAdd's result was overwritten and garbage-collected, although the version
			// that proves the commit remains. Respond as if both were collected: since asOf < c <=
			// GC threshold <= outcome horizon, the client receives "expired".
			return &Result{Horizon: horizon}
		}
		sum, bad := strconv.ParseInt(string(v.Value), 10, 64)
		if !ok || v.Timestamp != c || bad != nil {
			return Failed(limits.KeyError(kv.Corruption, k, "the sum that commit %v wrote at %v is missing", l.ID, c))
		}
		res.Sums = append(res.Sums, sum)
	}
	return res
}
