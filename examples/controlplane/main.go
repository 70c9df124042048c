// Controlplane is the control plane of a Kafka-style cluster, built on kvd. Run it with
//
//	make brokers
//
// Brokers join a group under leases and elect a controller. The controller assigns partitions to the
// members, protected by a fencing token, and each broker watches its assignments. All of that is in
// broker.go and controller.go. The other files run the processes, kill some, and show the repair.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	kvd := flag.String("kvd", "bin/kvd", "`path` of the kvd program")
	once := flag.Bool("once", false, "exit after the demonstration, instead of leaving everything running")
	name := flag.String("broker", "", "run only one broker with this `name`, in the cluster at -target")
	target := flag.String("target", "127.0.0.1:7411", "`addresses` of kvd nodes, for -broker")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt,
		syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	defer stop()
	var err error
	if *name != "" {
		err = runBroker(ctx, *target, *name)
	} else {
		err = runDemo(ctx, *kvd, *once)
	}
	if err != nil && ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, "controlplane:", err)
		os.Exit(1)
	}
}
