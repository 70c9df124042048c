// Package certs says who is at the other end of a connection.
package certs
