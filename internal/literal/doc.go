// Package literal implements the command-line notation for keys and values. Its parser, printer and
// lexer must agree with each other and are fuzzed together.
//
//	bare          user:17/name      letters, digits and punctuation, used unchanged
//	quoted        "a b\n\xff"       \n \r \t \" \\ \xNN \uNNNN; can express any byte
//	hexadecimal   0x00ff            an even number of digits
//	base64        b64:AP8=          standard alphabet, padding optional
//	tuple         @("user",17)      see package keytext, which prints it
//	file          @path             the contents of a file
//	stream        -                 all of standard input, once
//
//	bytes ──Format──► word ──Parse──► the same bytes
//	line  ──Split───► words, with their quotes intact
//
// Invariants:
//   - For all b, Parse(Format(b)) returns b, and Split(Format(b)) returns a single word. The same
//     holds for FormatKey.
//   - Neither produces the notation of a file or stream, so reusing their output never reads one.
//   - Format produces only printable characters, so no control character reaches a terminal.
//
// Split keeps the quotes so that Parse receives the same words from a prompt, from a script, and
// from the operating system's shell, which splits words before kvcli sees them. Notation tells
// whether Parse would change a word. The package does not access a terminal or a cluster.
package literal
