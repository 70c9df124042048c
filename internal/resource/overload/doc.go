// Package overload decides which requests start while more arrive than a node can serve. A Queue
// does so in the node, and Budgets in each client. docs/design/overload.md has the rules.
//
//	client                               node
//	call ─► Budgets ── has a token ─► Queue ── fits the window ─► event loop
//	          ▲  │ none                 │ waits too long               │
//	          │  ▼                      ▼                              │
//	          └ pause ◄──── refusal, with RetryAfter     latency ◄─────┘ sizes the window
//
// Both are deterministic. The caller supplies the time, and serializes all calls.
package overload

import "time"

// TooLate reports whether a call that an overload has refused should fail instead of being retried. left
// is the part of its timeout that would remain. A retry with little time would probably waste its turn.
func TooLate(timeout, left time.Duration) bool { return left < min(timeout/2, time.Second) }

// WaitMax returns how long a request with the given time until its deadline may wait in a queue that
// is being served. The rest is left for its execution, and for the later steps of its transaction.
func WaitMax(timeout time.Duration) time.Duration { return timeout / 4 }
