// Package access decides whether a caller may do what it asks.
package access
