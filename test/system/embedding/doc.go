// Package embedding tests a program from another module that starts with an embedded node, and moves
// to a cluster of real processes.
package embedding
