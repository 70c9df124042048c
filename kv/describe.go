package kv

import "fmt"

// DescribeCluster formats a cluster ID for a message. It gives both notations, because kvd recover
// asks for the hexadecimal one, and kvcli status and the clients print the decimal one.
func DescribeCluster(id uint64) string { return fmt.Sprintf("%016x (decimal %[1]d)", id) }

// DescribeLease formats a lease ID for a message. It gives both notations, because HTTP and Python
// use the decimal one, and kvcli, etcdctl and the audit log print the hexadecimal one.
func DescribeLease(id LeaseID) string { return fmt.Sprintf("%d (hexadecimal %016x)", id, uint64(id)) }
