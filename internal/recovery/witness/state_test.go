package witness

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func reloaded(t *testing.T, s *State) State {
	t.Helper()
	again, err := Decode(s.Encode())
	if err != nil || !bytes.Equal(again.Encode(), s.Encode()) {
		t.Fatalf("%+v became %+v, %v", s, again, err)
	}
	return again
}

// TestVerdictsMatchTheLogs restarts, copies and rolls back a directory whose records are all distinct.
// The witness must refuse it exactly if it lacks a record that the witness has heard of.
func TestVerdictsMatchTheLogs(t *testing.T) {
	type directory struct {
		state State
		log   []uint64
	}
	refused := 0
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var d directory
		var witness State
		var heard []uint64
		copies := []directory{{}}
		for range runsMax {
			if old := copies[rng.IntN(len(copies))]; rng.IntN(4) == 0 {
				d = directory{reloaded(t, &old.state), slices.Clone(old.log)}
			}
			for range 1 + rng.IntN(2)*2*runsMax { // a crash loop must not erase the history
				d.state.Begin(rng.Uint64(), uint64(1+len(d.log)))
			}
			for linked := false; rng.IntN(4) != 0; {
				if !linked && rng.IntN(3) == 0 {
					witness = reloaded(t, &witness)
					linked = witness.Judge(1, d.state.Own) == Continues
					if intact := len(d.log) >= len(heard) && slices.Equal(d.log[:len(heard)], heard); linked != intact {
						t.Fatalf("seed %d: accepted %v, intact %v", seed, linked, intact)
					} else if !linked {
						refused++
						continue
					}
					witness.Remember(1, d.state.Own)
				}
				late := d.state.Own
				d.log, d.state.Own.End = append(d.log, rng.Uint64()), d.state.Own.End+1
				copies = append(copies, directory{reloaded(t, &d.state), slices.Clone(d.log)})
				if linked {
					heard = slices.Clone(d.log)
					if witness.Advance(1, d.state.Own.Current().ID, d.state.Own.End, false); witness.Judge(1, late) != Continues {
						t.Fatalf("seed %d: a late handshake was refused", seed)
					}
					witness.Remember(1, late)
				}
			}
		}
	}
	if refused == 0 {
		t.Error("no directory was refused")
	}
}

func TestForksAndBranches(t *testing.T) {
	var intact, witness State
	intact.Begin(1, 1)
	intact.Serve()
	old := reloaded(t, &intact)
	intact.Own.End = 100
	witness.Remember(7, intact.Own)
	expect := func(what string, s *State, want Verdict) {
		t.Helper()
		if got := witness.Judge(7, s.Own); got != want {
			t.Errorf("%s: verdict %d, want %d", what, got, want)
		}
	}
	expect("an earlier release", &State{}, Continues)
	old.Begin(2, 50)
	expect("a copy that has just started", &old, RolledBack)
	old.Serve()
	expect("a copy that has served", &old, Forked)
	old.Begin(3, 500)
	expect("a copy that has served before a restart", &old, Forked)
	old.GiveUp(9, nil)
	old.Begin(4, 500)
	expect("a copy without replicas", &old, Continues)
	witness.Remember(7, old.Own)
	intact.Begin(5, 100)
	expect("the intact directory after its copy", &intact, Continues)
	for i := range uint64(2 * runsMax) {
		intact.Begin(10+i, 200+i)
	}
	expect("a directory that has restarted too often to tell", &intact, Continues)
}

func TestWitnessesCompareTheirMemories(t *testing.T) {
	var intact, ours, theirs State
	expect := func(what string, want kv.NodeID) {
		t.Helper()
		if a, b := ours.Disagrees(&theirs), theirs.Disagrees(&ours); a != want || b != want {
			t.Errorf("%s: the witnesses disagree about nodes %d and %d, want %d", what, a, b, want)
		}
	}
	intact.Begin(1, 1)
	intact.Serve()
	old := reloaded(t, &intact)
	theirs.Remember(7, intact.Own)
	theirs.Advance(7, 1, 40, true)
	expect("no memory", 0)
	intact.Begin(2, 60)
	ours.Remember(7, intact.Own)
	ours.Advance(7, 2, 100, true)
	expect("an outdated memory", 0)
	old.Begin(3, 50)
	theirs.Remember(7, old.Own)
	theirs.Advance(7, 3, 55, false)
	expect("a copy that never served", 0)
	theirs.Advance(7, 3, 55, true)
	expect("a copy that has served", 7)
	old.Serve()
	old.Own.End = 55
	a, b, present := &Statement{Node: 1, State: ours}, &Statement{Node: 2, State: theirs}, &Statement{Node: 7, State: old}
	if all := []kv.NodeID{1, 2, 7}; Weigh(a, []*Statement{b, present}, all).Outcome != Stop || Weigh(b, []*Statement{a, present}, all).Outcome != Proceed {
		t.Error("only the witness of the absent copy must stop")
	}
	ours.Retain([]kv.NodeInfo{{ID: 1}})
	expect("an outdated registry", 7)
	ours.Retain([]kv.NodeInfo{{ID: 8}})
	expect("a forgotten node", 0)
}

func FuzzDecode(f *testing.F) {
	s := State{Contradiction: "why", Outdated: map[kv.PartitionID]kv.ReplicaID{2: 3}}
	s.Begin(1, 1)
	s.Remember(2, s.Own)
	f.Add(s.Encode()[:len(s.Encode())-crc32.Size])
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := Decode(binary.BigEndian.AppendUint32(slices.Clone(b), crc32.Checksum(b, castagnoli))); err == nil {
			s = reloaded(t, &s)
			s.Judge(2, s.Own)
		}
	})
}
