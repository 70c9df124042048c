// Package api uses kvd's packages in the way that a program written for the first release would.
// Its tests check that the deprecated names still work.
package api
