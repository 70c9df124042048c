// Command kvcli is kvd's command-line client. It runs a single command, an interactive prompt, or a
// script.
//
//	kvcli get k          one command
//	kvcli                a prompt, if standard input and output are a terminal
//	kvcli < script       one command per line
//	          │
//	          ▼ the same cobra command tree, rebuilt for each line
//	literal ─► arguments ─► store (package client) ─► output
//	                └─► session ──┘  between begin and commit
//
// The packages below this one are:
//
//	literal   notation of keys and values       shell     prompt, scripts, completion
//	output    table, json, jsonl, csv, raw      store     interface to the cluster
//	transfer  import, export, verify            backup    backup and restore
//	session   the open transaction              sheet     CSV for spreadsheets
//	charset   text encodings                    terminal  line editor, history, pasting
//
// The bench command uses the top-level package bench.
//
// Invariants:
//   - Data goes to standard output and diagnostics go to standard error. Neither uses color.
//   - Every error is printed on one line, and its kind determines the exit code (see exit.go).
//   - The flags of one line do not affect the next line. An open transaction does carry over.
//
// The commands do not handle the wire format and never retry a write. Package client does both.
package main
