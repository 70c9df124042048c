package txn

// Roll is the former name of AckSet.
//
// Deprecated: Use AckSet.
type Roll = AckSet

// NewRoll is the former name of NewAckSet.
//
// Deprecated: Use NewAckSet.
func NewRoll(n int) *Roll { return NewAckSet(n) }
