// Command etcdnode runs one member of the etcd cluster that kvd is compared with. It starts the
// member with package embed and etcd's defaults, and changes no setting that affects speed or
// safety, so fsync stays on.
//
//	compare ─► etcdnode ─► embed.StartEtcd
//
// It prints "ready client=HOST:PORT version=V" to stderr when it is serving, and exits on SIGTERM
// or SIGINT.
package main
