// Package importers tests kvd as a dependency of programs that also use an older etcd client. It
// downloads modules, so it runs only if it is told which packages to import:
//
//	go test -tags invariants -timeout 20m ./test/compat/importers -packages 'client/kvtest embedded'
package importers
