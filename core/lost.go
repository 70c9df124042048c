package core

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// LostBytesMax bounds the lost writes that the core saves, since every replica of the core keeps
// them in memory. Further ones stay locked until an administrator has dismissed some.
const LostBytesMax = kv.CommitBytesMax

// lostName identifies a lost write.
type lostWriteID struct {
	id  kv.TxID
	key string
}

func lostWriteIDOf(w *kv.LostWrite) lostWriteID { return lostWriteID{w.ID, string(w.Key)} }

func (r *dropRecords) full() bool { return r.lostBytes >= LostBytesMax }

func (r *dropRecords) addLost(w kv.LostWrite) {
	r.lost, r.lostBytes, r.isLost[lostWriteIDOf(&w)] = append(r.lost, w), r.lostBytes+w.Bytes(), true
}

// after is the index of the first lost write whose Seq is above seq.
func (r *dropRecords) after(seq uint64) int {
	i, found := slices.BinarySearchFunc(r.lost, seq, func(w kv.LostWrite, seq uint64) int { return cmp.Compare(w.Seq, seq) })
	if found {
		return i + 1
	}
	return i
}

// saveLost saves the writes that are not saved yet, as far as there is room.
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

// dismissLost deletes the saved writes up to a Seq.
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

// dismissLost refuses a Seq that was never assigned: a retry of that request could delete writes
// which nobody has seen. It also keeps the command out of clusters at earlier versions.
func (ar *adminRequests) dismissLost(id RequestID, through uint64) {
	if through > ar.state.drops.lastLost {
		ar.env.sink.Reply(id, nil, kv.Errorf(kv.NotFound, "no lost write has the number %d: kvcli keyspace lost-writes lists them", through))
		return
	}
	w := ar.await(&pendingRequest{id: id, label: fmt.Sprintf("dismiss the lost writes through %d", through)})
	ar.proposeFor(w, &dismissLost{Through: through})
}

// lostWrites is one page of the saved writes.
func (m *Machine) lostWrites(after uint64) *kv.TransactionsAnswer {
	r, a := &m.state.drops, &kv.TransactionsAnswer{Partition: kv.SystemPartition, Node: m.opts.Self}
	for i, bytes := r.after(after), 0; i < len(r.lost) && bytes < kv.LostWritesPageBytes; i++ {
		a.Lost, bytes = append(a.Lost, r.lost[i]), bytes+r.lost[i].Bytes()
	}
	return a
}

// harmless reports whether nobody can miss a lost write: its keyspace is dropped too, or it is the
// entry in the expiry index of a key in a dropped keyspace.
func (s *state) harmless(w *kv.LostWrite) bool {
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
