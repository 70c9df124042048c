package child

import (
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

// readyPrefix starts the line that kvd prints once it is serving.
const readyPrefix = "ready "

// readyFormat is also parsed by scripts, so it must not change.
const readyFormat = readyPrefix + "listen=%s admin=%s node=%d"

// Ready holds the fields of the line that a kvd node logs once it is serving.
type Ready struct {
	Address string // address for clients and other nodes
	Admin   string // address of the admin port
	Node    kv.NodeID
}

// String formats the ready line.
func (r Ready) String() string { return fmt.Sprintf(readyFormat, r.Address, r.Admin, r.Node) }

// ParseReady parses a ready line.
func ParseReady(line string) (r Ready, err error) {
	if _, err := fmt.Sscanf(line, readyFormat, &r.Address, &r.Admin, &r.Node); err != nil {
		return r, fmt.Errorf("printed a malformed ready line %q: %w", line, err)
	}
	return r, nil
}
