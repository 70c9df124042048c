// Package backoff computes the pauses of retry loops. Requests to the cluster use routing.Retrier
// instead, whose randomness is seeded.
package backoff

import (
	"math/rand/v2"
	"time"
)

// Policy is a pause that doubles from Min to Max.
type Policy struct{ Min, Max time.Duration }

// Next returns the pause that follows last, which is 0 before the first pause.
func (p Policy) Next(last time.Duration) time.Duration { return min(max(2*last, p.Min), p.Max) }

// Jitter returns a random duration between half of pause and pause, so that callers that failed
// together do not retry together. pause must be positive.
func Jitter(pause time.Duration) time.Duration { return pause/2 + rand.N(pause-pause/2) }
