// Package secure tests TLS on real processes: the move from plain to encrypted, who is refused and with what words, renewals, and
// the commands of docs/security.md.
package secure
