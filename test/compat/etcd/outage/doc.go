// Package outage uses etcd's client and real processes to test how a node behaves without a
// majority, during shutdown and while stalled. Each test starts its own cluster.
package outage
