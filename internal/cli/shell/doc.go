// Package shell reads commands, one per line, from an interactive prompt or a script, and passes
// them to a function.
//
//	Prompt:  Terminal.ReadLine ─► Split ─► execute ─► timing line on standard error
//	Script:  lines of a stream ─► Split ─► execute ─► stop at the first error
//
// Invariants:
//   - Both split lines with package literal, so a line means the same in both. The exception is
//     single quotes, which quote only at the prompt. Scripts keep them as data for compatibility.
//   - Ctrl-C cancels a running command but not the prompt. At the prompt, Ctrl-C clears the line
//     and Ctrl-D exits.
//   - A line that begins with a space is not saved in the history.
//
// The caller provides the commands and the terminal.
package shell
