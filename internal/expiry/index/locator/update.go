package locator

import (
	"maps"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Store reads and writes the expiry index.
type Store interface {
	Reader
	// Write commits writes atomically. They may have been applied even if it fails.
	Write(writes []kv.Write) *kv.Error
}

// markAgeMax is the age, in milliseconds, at which the mark of an unchanged shard is advanced.
// Leaders remember their changes for twice as long, so reading those after a mark needs no disk.
const markAgeMax = 5000

// Update brings the locators of a shard up to date. It may stop at any point, and several nodes may
// update a shard concurrently, because every commit is conditional on the mark.
func Update(st Store, index kv.Keyspace, no uint8) *kv.Error {
	u := update{shard: shard{index, no}, store: st}
	key, _ := u.mark(0, 0)
	values, now, err := st.Get([]kv.Key{key}, 0)
	if err != nil {
		return err
	}
	u.upTo = u.own(key, values[0]).Version
	u.began = now
	u.stored = values[0]
	for err == nil && u.upTo < now {
		if u.upTo == 0 {
			err = u.rebuild(key)
			continue
		}
		changes, complete, bad := st.Changes([]kv.Span{u.entries()}, kv.Feed{After: u.upTo, Previous: true}, now)
		switch {
		case bad != nil && (bad.Kind == kv.TooOld || bad.Kind == kv.Limit):
			err = u.rebuild(key)
		case bad != nil:
			err = bad
		case len(changes) == 0 && complete.UnixMillis()-u.upTo.UnixMillis() < markAgeMax:
			return nil
		default:
			err = u.write(u.effects(changes), complete)
		}
	}
	if err != nil && err.Kind == kv.Expectation { // another node has taken over
		return nil
	}
	return err
}

// update is one call of Update.
type update struct {
	shard
	store  Store
	began  kv.Timestamp
	stored []byte       // the value of the mark's row; nil if it is absent
	upTo   kv.Timestamp // the mark
}

// effects returns the net effect of changes to entries on their locators.
func (u *update) effects(changes []kv.Changed) []kv.Write {
	type effect struct {
		kv.Write
		at kv.Timestamp
	}
	last := map[string]effect{}
	for i := range changes {
		c := &changes[i]
		if c.Previous != nil {
			// A transaction that moves an entry deletes one row and writes another, in any order.
			if w, ok := u.put(c.Previous); ok && last[string(w.Key)].at != c.Version {
				last[string(w.Key)] = effect{kv.Write{Kind: kv.WriteDelete, Key: w.Key}, c.Version}
			}
		}
		if w, ok := u.put(&c.Row); ok {
			last[string(w.Key)] = effect{w, c.Version}
		}
	}
	writes := make([]kv.Write, 0, len(last))
	for _, key := range slices.Sorted(maps.Keys(last)) {
		writes = append(writes, last[key].Write)
	}
	return writes
}

// put returns the write that creates the locator for a row. It returns false if the row is not an
// entry, as when it is deleted.
func (u *update) put(row *kv.Row) (kv.Write, bool) {
	e, ok := u.decode(row)
	key, value := u.locator(&e)
	return kv.Write{Kind: kv.WritePut, Key: key, Value: value}, ok
}

// rebuild writes the locators of all current entries, and deletes the others. It is needed at
// first, and when the changes since the mark are no longer retained. The old mark stays valid
// meanwhile.
func (u *update) rebuild(mark kv.Key) *kv.Error {
	// The timestamp must be above every locator written so far, including those of this update.
	_, at, err := u.store.Get([]kv.Key{mark}, 0)
	if err != nil {
		return err
	}
	err = pages(u.store, u.entries(), at, func(rows []kv.Row) *kv.Error {
		changes := make([]kv.Changed, len(rows))
		for i := range rows {
			changes[i].Row = rows[i]
		}
		return u.write(u.effects(changes), u.upTo)
	})
	if err != nil {
		return err
	}
	err = pages(u.store, u.locators(), 0, func(rows []kv.Row) *kv.Error {
		var writes []kv.Write
		for _, row := range rows {
			if row.Version <= at { // it was not written again
				writes = append(writes, kv.Write{Kind: kv.WriteDelete, Key: row.Key})
			}
		}
		return u.write(writes, u.upTo)
	})
	if err != nil {
		return err
	}
	return u.write(nil, at)
}

// write commits writes in pages, and sets the mark to upTo with the last one.
//
// Every page also writes the mark's row, on the condition that it still has the value that this
// update last saw. The first page of a concurrent update changes that value, so a slow update
// cannot overwrite newer locators. If an update stops between pages, the mark has not moved, and
// the next one repeats the same changes.
func (u *update) write(writes []kv.Write, upTo kv.Timestamp) *kv.Error {
	for more := true; more; {
		n, next := min(len(writes), pageRows), u.upTo
		more = n < len(writes)
		if !more {
			next = upTo
		}
		mark := kv.Write{Kind: kv.WritePut, Expect: kv.Expect{Kind: kv.ExpectValue, Value: u.stored}}
		mark.Key, mark.Value = u.mark(next, u.began)
		if u.stored == nil {
			mark.Expect.Kind = kv.ExpectAbsent
		}
		if err := u.store.Write(append([]kv.Write{mark}, writes[:n]...)); err != nil {
			return err
		}
		writes = writes[n:]
		u.stored = mark.Value
		u.upTo = next
	}
	return nil
}
