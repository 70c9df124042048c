// Package clocks tests cluster time on real processes: outages, changes of the core's leader, and
// wall clocks that are wrong. The machine's own clock is never changed.
package clocks
