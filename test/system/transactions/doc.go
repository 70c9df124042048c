// Package transactions tests kvcli's transactions as a script would use them, through input lines,
// output and exit codes. It also runs the order-entry workload while a node is killed.
//
// Package cluster manages the processes and proxies. Package anomalies covers the interaction of
// two sessions.
package transactions
