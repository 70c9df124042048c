package kv

import "time"

// WriteID identifies one attempt of a write to a revisioned keyspace. The write leaves a receipt
// under its ID, so the sending node can learn the outcome from any later leader (rules R21 to R27).
// An ID is sent only once. The zero value means no ID. Only nodes may use IDs.
type WriteID struct {
	Node NodeID
	Slot uint16 // where the receipt is stored; one write of the node uses a slot at a time
	Seq  uint64 // increases with each attempt of the node; never 0
	Term Term   // the only term in which the write may be executed
}

// ReceiptQuery requests the outcome of a write whose response was lost. The result is the write's
// response, Aborted if the write had no effect and never will, or Expired if the outcome is no
// longer known.
type ReceiptQuery struct {
	ID    WriteID
	Write *RevisionedRequest // the write as it was sent, without its ID; used to rebuild the response
}

// ReceiptWindow is the minimum time for which the outcome of a write stays available. It allows for
// a node that is disconnected for a minute and then needs time to reconnect and find the leader.
const ReceiptWindow = 90 * time.Second

// TakesID reports whether the request is a write that can carry a WriteID.
func (q *RevisionedRequest) TakesID() bool {
	return q.Writes() && q.Import == nil && q.Jump == nil && !q.Local
}

// UsesID reports whether the request carries a WriteID or queries the receipt of one.
func (q *RevisionedRequest) UsesID() bool { return q.ID != WriteID{} || q.Receipt != nil }
