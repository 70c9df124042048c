// Command replay runs in the source tree of a release. It applies the log entries on its standard
// input, and prints each with the writes that it caused.
package main

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

func main() {
	m, lines := core.New(core.Options{}, nil), bufio.NewScanner(os.Stdin)
	for index := kv.LogIndex(1); lines.Scan(); index++ {
		data, err := hex.DecodeString(strings.Fields(lines.Text())[0])
		if err != nil {
			log.Fatal(err)
		}
		writes, err := m.Apply(index, 1, data)
		if err != nil {
			log.Fatal(err)
		}
		last := map[string][]byte{}
		for _, w := range writes {
			last[w.Key] = w.Value
		}
		fmt.Println(lines.Text())
		for _, key := range slices.Sorted(maps.Keys(last)) {
			fmt.Printf("%q=%x\n", key, last[key])
		}
		fmt.Println()
	}
}
