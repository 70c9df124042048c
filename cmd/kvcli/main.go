// Command kvcli is kvd's command-line client. It runs a single command, an interactive prompt, or a
// script.
package main

import (
	"os"

	"github.com/kvd-db/kvd/internal/cli"
)

func main() { os.Exit(cli.Main()) }
