package console

import (
	"cmp"
	"fmt"

	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// printedKeyBytesMax is the maximum number of bytes shown of a user key.
const printedKeyBytesMax = 128

// keyPrinter converts full keys into keyspace names and user keys.
type keyPrinter struct {
	keyspaces map[kv.KeyspaceID]kv.Keyspace
}

func newKeyPrinter(keyspaces []kv.Keyspace) keyPrinter {
	p := keyPrinter{keyspaces: map[kv.KeyspaceID]kv.Keyspace{}}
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
	return printKey(p.keyspace(full.Keyspace()).UserKey(full))
}

// printKey formats a user key in kvcli's notation.
func printKey(key []byte) string { return shortened(key, literal.FormatKey) }

// printName formats a name that a client has chosen, with quotes if it could pass for something else.
func printName(name string) string { return shortened([]byte(name), literal.Format) }

func shortened(b []byte, format func([]byte) string) string {
	switch {
	case len(b) == 0:
		return ""
	case len(b) > printedKeyBytesMax:
		return format(b[:printedKeyBytesMax]) + "…"
	}
	return format(b)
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
