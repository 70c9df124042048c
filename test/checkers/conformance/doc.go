// Package conformance checks that all client interfaces give the answers that the manual promises.
//
// A seed generates a program. Each of its calls goes through the Go client, a Python client, HTTP,
// gRPC or kvcli to three kvd processes, and each result is compared with one reference model. The
// calls of a program run one at a time, but its transactions, snapshots, iterators and watches stay
// open across other calls. Versions, tokens and lease IDs pass freely between the interfaces.
//
//	call_test.go       the calls and results that all drivers understand
//	model_test.go      the reference model
//	program_test.go    the table of actions, and the comparison of results
//	generate_test.go   random keys, ranges and writes
//	act_*_test.go      the actions, which choose calls and check their results
//	driver_*_test.go   one driver for each interface; testdata/driver.py is the Python half
//	refusals_test.go   commits that lose a race, under several partitionings
//	bench_test.go      times each feature with the same drivers
//
// With -one-port, the nodes run in a network namespace of their own, and all interfaces use one
// forwarded port.
//
// To add a call, handle it in the drivers, write an action for it, and list it in the tables
// "actions" and "required". The test fails unless every required call was checked.
//
// A busy machine can cause timeouts, and conflicts without a competing write. Such a result makes
// the program start again, and is a finding only if no attempt gets through. A seed repeats its
// program exactly, up to the first call for which the manual allows more than one result.
package conformance
