package kv

import "time"

// WriteID names one attempt of a write to a revisioned keyspace, so that the node that sent it can
// learn its outcome from any later leader (rules R21 to R27). An ID is sent only once. The zero
// value means that the write has none. Only nodes may use IDs, from VersionReceipts on.
type WriteID struct {
	Node NodeID
	Slot uint16 // held by one write of the node at a time
	Seq  uint64 // increases with each attempt of the node; never 0
	Term Term   // the only term in which the write may be executed
}

// ReceiptQuery asks for the outcome of a write whose response was lost. The answer is the write's
// response, Aborted if it has changed nothing and never will, or Expired if the outcome is no
// longer known.
type ReceiptQuery struct {
	ID    WriteID
	Write *Revised // as it was sent, without its ID; the leader rebuilds the response from it
}

// ReceiptWindow is how long the outcome of a write stays available at least. It covers a node that
// is cut off for a minute and then needs time to reconnect and to find the leader.
const ReceiptWindow = 90 * time.Second

// TakesID reports whether the request is a write that can carry a WriteID.
func (q *Revised) TakesID() bool { return q.Writes() && q.Import == nil && q.Jump == nil && !q.Local }

// UsesID reports whether the request carries a WriteID or asks about one.
func (q *Revised) UsesID() bool { return q.ID != WriteID{} || q.Receipt != nil }
