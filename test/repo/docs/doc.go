// Package docs tests the documentation. It runs the commands in the tutorial and the guides, and the
// guides' Go code, which is in snippets_test.go. It also checks all relative links in the repository,
// and the functions that the tours, patterns and timelines name.
//
// The commands come from a page's sh code blocks. Their addresses are replaced with free ports, and
// /tmp with the test's own directory, in which they start. The binaries are in PATH and in bin, and
// REPOSITORY is the root of the repository. Each line is handled as follows:
//
//	make ...       is skipped, because make is what runs the tests
//	export A=B     sets a variable for the following commands
//	... &          starts a process; without 2>FILE, the next foreground command waits until it is ready
//	wait           waits for all processes, which must exit with code 0 unless they were killed
//	cd DIR         sets the directory of the following commands
//	anything else  must exit with code 0
//
// A command followed by "# prints TEXT" must print TEXT. The tests also check some claims that the
// pages make in prose.
package docs
