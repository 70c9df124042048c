// Package api uses kvd's packages as a program written for the first release does. `make api` checks
// every declaration; the tests here check that the deprecated names still have their effect.
package api
