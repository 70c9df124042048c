// Package leaks stores marked keys, values, lock names and user names on real processes. It then searches
// for the marks in everything that a caller without credentials or grants can fetch, and in every file that
// another local user can read.
package leaks
