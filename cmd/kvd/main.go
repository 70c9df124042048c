// Command kvd is the database server. It also contains a demo, the simulator and offline tools.
//
//	kvd start     runs one node
//	kvd etcd      runs one node with etcd's command line, as does this program if it is named etcd
//	kvd demo      runs three nodes, imports Go's source tree, and kills a node during the import
//	kvd sim       runs the same node code in a deterministic simulation
//	kvd config    prints or checks the effective settings
//	kvd cert      creates CA, node and user certificates
//	kvd recover   salvages the remaining data after the loss of a majority
//	kvd version   prints the version
//
// The exit codes are 0 for success, 1 for an error, 2 for invalid usage, 7 for a refused data
// directory or confirmation, and 130 for an interruption.
package main

import (
	"os"

	"github.com/kvd-db/kvd/internal/daemon"
)

func main() { os.Exit(daemon.Main()) }
