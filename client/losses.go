package client

import (
	"bytes"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/spans"
	"github.com/kvd-db/kvd/kv"
)

// losses records the conflicts that a transaction has lost, and decides what its next attempt claims.
// Claims cost requests and delay other transactions, so they grow with the losses:
//
//	none      the hot keys among those of the first read
//	one       the keys that the attempt read and wrote, if one of them is hot
//	more      all that the attempt read, as after any loss under WithProtection
type losses struct {
	count  int
	key    kv.Key        // of the last conflict
	reads  kv.Protection // of the attempt that lost it
	worked time.Duration // by that attempt
}

// note records that a commit, whose attempt had worked for the given time, has lost a conflict.
func (l *losses) note(plan *kv.Commit, key kv.Key, worked time.Duration) {
	l.count++
	l.worked = worked
	l.key = slices.Clone(key)
	l.reads = protectionOf(plan)
	// The claims must outlast the next attempt, so they get twice the time that this one took. A
	// further loss may mean that they were too short, so from the fourth loss on they double each
	// time, up to 16 times.
	l.reads.For = min(max(2*worked, kv.ClaimTimeout)<<min(max(l.count-3, 0), 4), kv.ClaimTimeoutMax)
}

// next returns the keys that the next attempt can claim while it reads them. If that would not be
// enough, it also returns what to claim instead, with requests of its own.
//
// From the second loss on, the keys are enough only if the attempt read nothing but a few keys that
// it also wrote, and a claim of the default length covers its work. An attempt that read nothing
// has nothing to claim.
func (l *losses) next(h *hot, protection time.Duration) (keys []kv.Key, all *kv.Protection) {
	p := l.reads
	if len(p.Writes) <= claimKeysMax {
		for i := range p.Writes {
			keys = append(keys, p.Writes[i].Key)
		}
	}
	switch {
	case protection > 0:
		p.For = min(protection, kv.ClaimTimeoutMax)
	case l.count < 2 && len(h.among(keys)) == 0:
		return nil, nil
	case l.count < 2, len(keys) == len(p.Reads)+len(p.Spans)+len(p.Writes) && (p.For == kv.ClaimTimeout || keys == nil):
		return keys, nil
	}
	return keys, new(p)
}

// protectionOf divides the reads of a commit into those that it also writes and the others. A check,
// or a write without a read, needs no claim, because it cannot fail the validation.
func protectionOf(plan *kv.Commit) (p kv.Protection) {
	written := make(map[string]bool, len(plan.Writes))
	for i := range plan.Writes {
		written[string(plan.Writes[i].Key)] = true
	}
	for _, m := range plan.Reads {
		switch {
		case m.IsCheck():
		case written[string(m.Key)]:
			p.Writes = append(p.Writes, kv.Write{Kind: kv.WritePut, Key: m.Key})
		default:
			p.Reads = append(p.Reads, m)
		}
	}
	p.Spans = plan.Spans
	scanned := spans.Merge(plan.Spans)
	for i := range plan.Writes {
		if key := plan.Writes[i].Key; spans.Contain(scanned, key) {
			p.Writes = append(p.Writes, kv.Write{Kind: kv.WritePut, Key: key})
		}
	}
	return p
}

func writesKey(plan *kv.Commit, key kv.Key) bool {
	return slices.ContainsFunc(plan.Writes, func(w kv.Write) bool { return bytes.Equal(w.Key, key) })
}

// learn updates the losses and the hot keys after a commit, whose error may be nil. A key becomes hot
// only if the retry of a conflict writes it again. If the retries merely read it, it is rarely written,
// and claims would make its readers take turns.
func (a *attempt) learn(plan *kv.Commit, err *kv.Error, worked time.Duration) {
	l, h := &a.run.losses, &a.client.hot
	if l.key != nil && writesKey(plan, l.key) {
		h.note(l.key)
	}
	if err != nil && err.Kind == kv.Conflict {
		l.note(plan, err.Key, worked)
	}
}
