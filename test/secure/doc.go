// Package secure tests TLS on real processes: the move from plain to encrypted, who is refused and with what words, and renewals.
// The commands of docs/security.md are run by test/readme.
package secure
