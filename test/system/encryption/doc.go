// Package encryption tests TLS on real processes: the migration from plain to encrypted connections,
// rejected connections and their error messages, and certificate renewal. test/repo/docs runs the
// commands in docs/operate/security.md.
package encryption
