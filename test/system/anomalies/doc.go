// Package anomalies demonstrates the isolation anomalies that kvd prevents, and what happens
// instead. Each *.txt file interleaves two kvcli sessions with their expected output. A test runs
// all files on a real cluster.
//
//	$ kvcli keyspace create shop        a command that runs before the sessions start
//	A> begin                            a line of input for session A (or B)
//	A> get stock
//	10                                  kvcli's output for that line
//	VERSION                             the version of a commit
//	... key "stock": modified after ...  "..." matches text that differs between runs
//	A exits 4                           the exit code at the end of session A
//
// To try a file manually, run kvcli -o raw --keyspace KEYSPACE in two terminals, with the keyspace
// that the file names, and type the lines in order.
package anomalies
