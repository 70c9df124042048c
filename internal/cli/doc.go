// Package cli implements kvcli. It runs a single command, an interactive prompt, or a script.
//
//	kvcli get k          one command
//	kvcli                a prompt, if standard input is a terminal
//	kvcli < script       one command per line
//	          │
//	          ▼ the same cobra command tree, rebuilt for each line
//	literal ─► arguments ─► package client ─► output
//	                └─► opentx ──┘  between begin and commit
//
// The packages below this one are:
//
//	output    table, json, jsonl, csv, raw      shell     prompt, scripts, completion
//	transfer  import, export, verify            query     ranges and timestamps of reads
//	opentx    the open transaction              sheet     CSV for spreadsheets
//	charset   text encodings                    terminal  line editor, history, pasting
//	undo      reverting an interval             job       editors, and programs under a lock
//	interrupt signals, and I/O that they end
//
// Backups are in internal/backup, and the load of the bench command is in internal/load.
//
// Invariants:
//   - Data goes to standard output and diagnostics go to standard error. Neither uses color.
//   - Every error is printed on one line, and its kind determines the exit code (see exit.go).
//   - The flags of one line do not affect the next line. An open transaction does carry over.
//
// The commands do not handle the wire format and never retry a write. Package client does both.
package cli
