// Package door is the first release's name for package mux.
//
// Deprecated: Use package mux.
package door

import (
	"net"

	"github.com/kvd-db/kvd/host/mux"
)

// MagicBytes is the first release's name for mux.MagicBytes.
//
// Deprecated: Use mux.MagicBytes.
const MagicBytes = mux.MagicBytes

// Plain is the first release's name for mux.Protocols.
//
// Deprecated: Use mux.Protocols.
type Plain = mux.Protocols

// Protocol is the first release's name for mux.Protocol.
//
// Deprecated: Use mux.Protocol.
type Protocol = mux.Protocol

// Door is the first release's name for mux.Listener.
//
// Deprecated: Use mux.Listener.
type Door = mux.Listener

// Open is the first release's name for mux.Open.
//
// Deprecated: Use mux.Open.
func Open(l net.Listener, plain Plain) *Door { return mux.Open(l, plain) }
