// Package health provokes problems on real processes, and checks that kvcli status, the metrics and
// the console report them. It also runs the tests of the bundled alert rules.
package health
