// Package secure tests TLS on real processes: the migration from plain to encrypted connections,
// rejected connections and their error messages, and certificate renewal. test/readme runs the
// commands in docs/operate/security.md.
package secure
