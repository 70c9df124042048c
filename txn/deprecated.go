package txn

// Roll is the first release's name for AckSet.
//
// Deprecated: Use AckSet.
type Roll = AckSet

// NewRoll is the first release's name for NewAckSet.
//
// Deprecated: Use NewAckSet.
func NewRoll(n int) *Roll { return NewAckSet(n) }
