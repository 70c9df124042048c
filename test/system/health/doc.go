// Package health provokes problems on real processes, and checks that kvcli status, the metrics, the
// console and the bundled alert rules report them. It also checks the health that members of kvd etcd
// report.
//
// Each alert needs a test that provokes its cause and calls fires. That records the nodes' metrics for
// a moment, and has promtool evaluate the rules as if the state lasted for an hour. The flag
// -all-alerts adds the slow cases. testdata/alerts.yml tests the rules' labels on written series.
//
// With promtool, strace and root, this provokes every alert:
//
//	go test -tags invariants -timeout 20m ./test/system/health -all-alerts
package health
