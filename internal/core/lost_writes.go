package core

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// LostBytesMax limits the total size of the lost writes that the core saves, because every replica
// of the core keeps them in memory. A lost write is a write whose transaction outcome was deleted
// with a dropped keyspace. Beyond the limit, such writes stay locked until an administrator
// dismisses saved ones.
const LostBytesMax = kv.CommitBytesMax

// lostWriteID identifies a lost write.
type lostWriteID struct {
	id  kv.TxID
	key string
}

func lostWriteIDOf(w *kv.LostWrite) lostWriteID { return lostWriteID{w.ID, string(w.Key)} }

func (r *dropRecords) full() bool { return r.lostBytes >= LostBytesMax }

func (r *dropRecords) addLost(w kv.LostWrite) {
	r.lost = append(r.lost, w)
	r.lostBytes += w.Bytes()
	r.isLost[lostWriteIDOf(&w)] = true
}

// after returns the index of the first lost write whose Seq is greater than seq.
func (r *dropRecords) after(seq uint64) int {
	i, found := slices.BinarySearchFunc(r.lost, seq, func(w kv.LostWrite, seq uint64) int {
		return cmp.Compare(w.Seq, seq)
	})
	if found {
		return i + 1
	}
	return i
}

// saveLost stores lost writes, whose transaction outcome was deleted with a dropped keyspace. It
// skips those that are already stored or would exceed LostBytesMax.
type saveLost struct{ Writes []kv.LostWrite }

func (*saveLost) kind() kind { return kindSaveLost }

func (c *saveLost) appendBody(b []byte) []byte { return kv.AppendLostWrites(b, c.Writes) }
func (c *saveLost) decodeBody(d *kv.Decoder)   { c.Writes = d.LostWrites() }

func (c *saveLost) apply(s *state) result {
	if s.cluster == nil {
		return result{err: notInitialized()}
	}
	r := &s.drops
	before := r.lastLost
	for _, w := range c.Writes {
		if !r.isLost[lostWriteIDOf(&w)] && !r.full() {
			r.lastLost++
			w.Seq = r.lastLost
			r.addLost(w)
			s.put(idKey(prefixLost, w.Seq), kv.AppendLostWrite([]byte{valueFormat}, &w))
		}
	}
	if r.lastLost != before {
		s.putDrops()
	}
	return result{}
}

// dismissLost deletes the saved lost writes up to and including a sequence number.
type dismissLost struct{ Through uint64 }

func (*dismissLost) kind() kind { return kindDismissLost }

func (c *dismissLost) appendBody(b []byte) []byte { return binary.AppendUvarint(b, c.Through) }
func (c *dismissLost) decodeBody(d *kv.Decoder)   { c.Through = d.Uvarint(maxUint64) }

func (c *dismissLost) apply(s *state) result {
	r := &s.drops
	n := r.after(c.Through)
	for i := range r.lost[:n] {
		w := &r.lost[i]
		r.lostBytes -= w.Bytes()
		delete(r.isLost, lostWriteIDOf(w))
		s.del(idKey(prefixLost, w.Seq))
	}
	r.lost = slices.Delete(r.lost, 0, n)
	return result{}
}

// dismissLost proposes to delete saved writes. It rejects a sequence number that was never
// assigned, because a retry of that request could delete writes that no administrator has seen.
func (ar *adminRequests) dismissLost(id RequestID, through uint64) {
	if through > ar.state.drops.lastLost {
		ar.env.sink.Reply(id, nil, kv.Errorf(kv.NotFound,
			"lost write %d does not exist; list the lost writes with kvcli keyspace lost-writes", through))
		return
	}
	w := ar.await(&pendingRequest{id: id, label: fmt.Sprintf("dismiss the lost writes through %d", through)})
	ar.proposeFor(w, &dismissLost{Through: through})
}

// lostWrites returns one page of the saved writes that follow the given sequence number.
func (m *Machine) lostWrites(after uint64) *kv.TransactionsAnswer {
	r, a := &m.state.drops, &kv.TransactionsAnswer{Partition: kv.SystemPartition, Node: m.opts.Self}
	for i, bytes := r.after(after), 0; i < len(r.lost) && bytes < kv.LostWritesPageBytes; i++ {
		a.Lost = append(a.Lost, r.lost[i])
		bytes += r.lost[i].Bytes()
	}
	return a
}

// discardable reports whether a lost write can be discarded without being saved. That is the case
// if its keyspace is dropped as well, or if it is the expiry index entry of a key in a deleted
// keyspace.
func (s *state) discardable(w *kv.LostWrite) bool {
	k, ok := s.keyspace(w.Key.Keyspace())
	if !ok || k.dropped() {
		return true
	}
	if k.Name != kv.KeyspaceExpiry || w.Kind != kv.WritePut {
		return false
	}
	e, err := kv.DecodeExpiry(k.UserKey(w.Key), w.Value, 0)
	return err == nil && s.gone(e.Key.Keyspace())
}
