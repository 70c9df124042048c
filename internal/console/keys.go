package console

import (
	"cmp"
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

// printedKeyBytesMax is the maximum number of bytes shown of a user key.
const printedKeyBytesMax = 128

// keyPrinter converts full keys into keyspace names and user keys.
type keyPrinter struct {
	keyspaces map[kv.KeyspaceID]kv.Keyspace
	format    func([]byte) string
}

func newKeyPrinter(keyspaces []kv.Keyspace, format func([]byte) string) keyPrinter {
	p := keyPrinter{keyspaces: map[kv.KeyspaceID]kv.Keyspace{}, format: format}
	for _, k := range keyspaces {
		p.keyspaces[k.ID] = k
	}
	return p
}

// keyspace returns the keyspace with the given ID. If it was dropped or the topology is unknown,
// the ID serves as its name.
func (p keyPrinter) keyspace(id kv.KeyspaceID) kv.Keyspace {
	if k, ok := p.keyspaces[id]; ok || id == 0 {
		return k
	}
	return kv.Keyspace{ID: id, Name: fmt.Sprintf("#%d", id)}
}

// key formats the user part of a full key. The result is empty for the bound of a keyspace or
// bucket.
func (p keyPrinter) key(full kv.Key) string {
	return p.userKey(p.keyspace(full.Keyspace()).UserKey(full))
}

func (p keyPrinter) userKey(key []byte) string {
	switch {
	case len(key) == 0:
		return ""
	case len(key) > printedKeyBytesMax:
		return p.format(key[:printedKeyBytesMax]) + "…"
	}
	return p.format(key)
}

// usersFirst orders keyspaces by name, with the internal ones last.
func usersFirst(a, b kv.Keyspace) int {
	switch {
	case a.Own() == b.Own():
		return cmp.Compare(a.Name, b.Name)
	case a.Own():
		return 1
	}
	return -1
}
