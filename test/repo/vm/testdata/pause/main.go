// Command pause keeps the namespaces of a pod alive until it is stopped. It replaces Kubernetes'
// program of that name, whose image would have to come from a registry.
package main

import (
	"os"
	"os/signal"
	"syscall"
)

func main() {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGINT, syscall.SIGTERM)
	<-stop
}
