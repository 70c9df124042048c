// Package dropin runs programs that were written for etcd, first against etcd and then against kvd
// under the name etcd, with the same flags. test.sh builds both and runs the tests:
//
//   - TestGateway sends the same JSON requests to both, and compares the responses.
//   - TestMetrics looks for the series that etcd's alerts and dashboard read.
//   - TestStartScripts waits for the log messages for which start scripts wait.
//   - TestGeneratedSettings starts both with random flags, variables and files.
//     KVD_TEST_SETTINGS_SEED repeats a seed.
//   - That test, TestTakeover* and TestDryRunUnderLoad also need etcd 3.4, which test.sh unpacks from
//     Debian 12's packages. Elsewhere, put etcd and etcdctl into bin/_etcd/3.4/usr/bin.
//   - TestPatroni needs Debian's patroni, python3-etcd and postgresql.
//   - TestOpenStack needs Debian's python3-etcd3gw and python3-tooz.
//   - TestNodeClient needs ETCD3 to name a checkout of github.com/microsoft/etcd3 in which `npm ci`
//     has run. It is skipped if ETCD3 is not set.
//
// runbooks.sh runs the tests named TestRunbook, which follow the procedures of
// docs/etcd/runbooks.md with etcdctl and etcdutl. They need nothing but Go.
package dropin
