// Command kvd is the server: one binary that starts a node, shows a whole cluster, and runs the
// simulator.
//
//	kvd start           one node: host (the world) around node (the rules), server (clients)
//	kvd demo            three such processes, a copy of Go's source tree, and a SIGKILL
//	kvd sim             the same node code in a pretend world
//	kvd config          the effective settings, and where each came from
//	kvd cert            certificates of a CA, of nodes and of users
//	kvd recover         what is left after the loss of a majority
//	kvd version
//
// It only assembles: settings.go is the one table of settings, config.go lays flags over
// KVD_* over the file over the defaults, start.go puts the parts together.
// Exit codes: 0 ok, 1 error, 2 usage, 130 interrupted.
package main
