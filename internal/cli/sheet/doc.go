// Package sheet reads and escapes CSV as spreadsheets and people use it.
//
//	text ──► rows (quotes, line ends) ──► layout (separator, header, columns) ──► Table.Next
//	bytes ──Escape──► a cell that cannot run as a formula, and a marker for EscapedColumn
//
// Invariants:
//   - Cells are read unchanged, including spaces and line ends. Only cells listed in EscapedColumn
//     are unescaped, so files from other programs are never altered.
//   - One separator and one meaning of quotes apply to the whole file.
//   - Ambiguous input is rejected with an error that names the flag that resolves it.
//   - Table.Notes reports everything that was skipped or assumed.
//
// Package encoding/csv is not suitable for reading these files: it converts CR LF within a cell to
// LF, does not accept CR as a line end, and does not limit the size of a row.
package sheet
