package txn

import "github.com/kvd-db/kvd/internal/invariant"

// AckSet tracks which participants have responded, when all of them must.
// Two-phase commit uses it to count Prepare acknowledgments (rules H4, H5) and confirmations that
// locks were resolved (rules H7, H8). Participants are numbered from 0.
type AckSet struct {
	responded []bool
	left      int
}

// NewAckSet returns an AckSet for n participants.
func NewAckSet(n int) *AckSet { return &AckSet{make([]bool, n), n} }

// Grow adds a participant, which has not responded yet.
func (r *AckSet) Grow() {
	r.responded = append(r.responded, false)
	r.left++
}

// Answered records the response of participant i and reports whether it was the last one missing.
// Duplicate responses are ignored.
func (r *AckSet) Answered(i int) bool {
	invariant.Check(i >= 0 && i < len(r.responded), "response from a participant that is out of range: %d of %d",
		i, len(r.responded))
	if r.responded[i] {
		return false
	}
	r.responded[i] = true
	r.left--
	return r.left == 0
}

// Has reports whether participant i has responded.
func (r *AckSet) Has(i int) bool { return r.responded[i] }

// All reports whether every participant has responded.
func (r *AckSet) All() bool { return r.left == 0 }
