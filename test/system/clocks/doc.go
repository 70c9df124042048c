// Package clocks tests cluster time on real processes under outages, changes of the core's leader
// and incorrect wall clocks. It never changes the machine's own clock.
package clocks
