// Package api uses kvd's packages in the way that a program written for the first release would.
// `make api` checks that every declaration is still compatible. The tests here check that the
// deprecated names still work.
package api
