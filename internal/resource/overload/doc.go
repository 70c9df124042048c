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

// WaitMax returns how long a request with the given time until its deadline may wait in a queue that
// is being served. The rest is left for its execution, and for the later steps of its transaction.
func WaitMax(timeout time.Duration) time.Duration { return timeout / 4 }
