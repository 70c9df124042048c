// Package transactions tests kvcli's transactions as a script would use them, through input lines,
// output and exit codes.
//
// Package cluster manages the processes and proxies. Package anomalies covers the interaction of
// two sessions.
package transactions
