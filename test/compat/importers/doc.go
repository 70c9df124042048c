// Package importers tests kvd as a dependency of programs that also use an older etcd client. It
// downloads modules, so it runs only in `make test-importers`.
package importers
