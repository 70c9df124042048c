// Package health provokes problems on real processes, and checks that kvcli status, the metrics and
// the console report them. It also checks the health that members of kvd etcd report, and runs the
// tests of the bundled alert rules.
package health
