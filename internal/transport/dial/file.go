package dial

import (
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
)

// FileName is the name of the file in a data directory that holds the result of Export.
const FileName = "names"

// exported is the JSON form of the results of a process's lookups.
type exported struct {
	Forward map[string]record[netip.Addr] `json:"forward,omitempty"`
	Reverse map[string]record[string]     `json:"reverse,omitempty"`
}

// Export returns the last results of this process's lookups, or nil if there are none. The values are
// sorted, so that a name server that rotates them does not change the result.
func Export() []byte { return process.export() }

func (n *names) export() []byte {
	x := exported{Forward: n.forward.records(), Reverse: n.reverse.records()}
	if len(x.Forward)+len(x.Reverse) == 0 {
		return nil
	}
	for name, r := range x.Forward {
		r.Values = slices.SortedFunc(slices.Values(r.Values), netip.Addr.Compare)
		x.Forward[name] = r
	}
	for ip, r := range x.Reverse {
		r.Values = slices.Sorted(slices.Values(r.Values))
		x.Reverse[ip] = r
	}
	b, _ := json.Marshal(x) // these types cannot fail to marshal
	return b
}

// Recall loads the results that an earlier process has left in a data directory, so that a node can
// start while its name server is down. It ignores a missing or damaged file.
func Recall(dir string) {
	b, _ := os.ReadFile(filepath.Join(dir, FileName))
	process.recall(b)
}

func (n *names) recall(b []byte) {
	var x exported
	if json.Unmarshal(b, &x) == nil {
		n.forward.restore(x.Forward)
		n.reverse.restore(x.Reverse)
	}
}
