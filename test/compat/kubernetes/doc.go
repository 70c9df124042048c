// Package kubernetes contains no code. Its subdirectories run the Kubernetes storage layer on kvd.
//
//	test.sh           the unmodified tests of k8s.io/apiserver/pkg/storage/etcd3, and the
//	                  manual's steps for a resource in its own keyspace
//	controlplane.sh   a program that acts like an API server while leaders are killed
//
// The Kubernetes tests start etcd through the etcd server's package embed. This module replaces
// that package with etcdserver/embed, which provides a kvd keyspace instead, so the tests are
// neither copied nor changed.
//
// This is a separate module, so that kvd does not depend on Kubernetes.
package kubernetes
