// Package store starts the three-member cluster that the tests of this module use. KVD_TEST_STORE
// selects the implementation of etcd's API:
//
//	kvd    three kvd nodes, the system under test (the default)
//	etcd   three members of real etcd, the control; a test that fails here is itself wrong
//
//	Start ──► Store ── Member, Member, Member      one process each, on 127.0.0.1
//	                     Kill, Pause, Continue, Restart
//	          Leader, Endpoints, Open              using etcd's client
//
// The package manages the processes and their directories under Options.Dir. Stop terminates the
// processes, and the kernel does so if the calling program dies first.
//
// The binaries are built from this source tree, unless KVD_TEST_BINARIES names a directory that
// contains them.
package store
