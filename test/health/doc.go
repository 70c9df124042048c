// Package health causes conditions on real processes, and checks that kvcli status, the metrics and
// the console report them. It also runs the tests of the shipped alert rules.
package health
