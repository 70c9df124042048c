package view

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
)

// Ahead describes large writes that a reader goroutine encodes ahead of their proposal.
type Ahead struct {
	Writes []kv.Write
	Values []command.Value // evaluated values; nil if the request's values apply
	Locks  bool            // encode the writes as locks instead of versions
	Room   int             // bytes to reserve before the writes, for the command's header
	Size   int             // buffer capacity, including any bytes that follow the writes
}

func (a *Ahead) execute() *Result {
	return &Result{Encoded: command.AppendWrites(make([]byte, a.Room, a.Size), a.Writes, a.Values, a.Locks)}
}
