// Package output prints the results of commands in kvcli's output formats.
//
//	Record = ordered fields ──► table   for people: columns, or one line per field
//	                            json    a single object, or an array of objects
//	                            jsonl   one object per line
//	                            csv     a header, then rows
//	                            sheet   CSV for spreadsheets, escaped by package sheet
//	                            raw     tab-separated values only, with bytes unchanged
//
// Values are printed as follows:
//
//	            JSON                                     table and CSV
//	bytes       "text", or {"b64":"AP8="} if not UTF-8   a literal that is valid input; tables show
//	                                                     tuple keys and JSON values as such
//	timestamp   "469762048000000001" (exceeds 2^53)      the number; tables add its time
//	duration    milliseconds, field name + "_ms"         1.5s; in CSV as in JSON
//	size        bytes                                    bytes; 1.5GiB in a table on a terminal
//	nested      an object or an array                    name.inner; arrays as a count or list
//
// Invariants:
//   - Fields are printed in the order given, and their names are in snake_case.
//   - No control character from a value reaches a terminal. Only raw prints bytes unchanged, and
//     only if the output is not a terminal.
//   - The package never writes to standard error and uses no color.
package output
