// Package badinput tests how real processes handle invalid input and broken environments. Each
// failure must produce the right exit code and a one-sentence error that names the problem, the
// limit and the remedy. No acknowledged write may be lost.
//
//	requests      too large, too many, unknown, malformed            kvcli and gRPC
//	startup       invalid settings, directories, addresses           kvd start
//	environment   no majority, timeouts, a damaged log, a full disk  processes, files, a small disk
//
// Package cluster manages the processes.
package badinput
