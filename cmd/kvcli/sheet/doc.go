// Package sheet is CSV as spreadsheets and people write and read it.
//
//	text ──► rows (quotes, line ends) ──► layout (separator, header, columns) ──► Table.Next: key, value
//	bytes ──Escape──► a cell that no spreadsheet runs, and a word in EscapedColumn that says how to undo that
//
// Invariants:
//   - A cell is its bytes, with its spaces and line ends. Only what EscapedColumn names is changed back, so files of others never are.
//   - What can be read in two ways is refused, and the error names the flag that decides it.
//   - What is left out or assumed is told in Table.Notes.
//
// Package encoding/csv cannot do the reading: it turns CR LF within a cell into LF, takes no CR for the end of a line, and has
// no bound on a row.
package sheet
