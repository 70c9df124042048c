package console

import (
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

// printedKeyBytesMax is how much of a user's key is shown.
const printedKeyBytesMax = 128

// keyPrinter turns full keys into what users know: the name of a keyspace, and their own key.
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

// keyspace goes by its number if it was dropped, or if there is no map.
func (p keyPrinter) keyspace(id kv.KeyspaceID) kv.Keyspace {
	if k, ok := p.keyspaces[id]; ok || id == 0 {
		return k
	}
	return kv.Keyspace{ID: id, Name: fmt.Sprintf("#%d", id)}
}

// key prints the user's part of a full key. That of the bound of a keyspace or a bucket is empty.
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
