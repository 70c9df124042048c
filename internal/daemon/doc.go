// Package daemon implements the commands of the program kvd.
//
// It mostly wires other packages together. settings.go defines all settings, config.go merges them
// from their sources, and start.go assembles a node from host and server.
package daemon
