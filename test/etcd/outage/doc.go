// Package outage tests, on real processes and through etcd's client, what a node does without a
// majority, while it stops, and when it is stalled. Each test has a cluster of its own.
package outage
