package tenants

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
)

var floodRate = flag.Int("flood", -1, "instead of running tests, offer this many puts a second to the arguments TARGET CERTS")

func TestMain(m *testing.M) {
	flag.Parse()
	if *floodRate < 0 {
		testenv.LongPackage(m.Run)
		return
	}
	c, err := client.Open(context.Background(), flag.Arg(0), client.WithCerts(flag.Arg(1)))
	if err != nil {
		log.Fatal(err)
	}
	shop := c.In("shop")
	stop := flood(context.Background(), func(ctx context.Context, key string) error {
		return errOf(shop.Put(ctx, []byte(key), []byte(secret)))
	}, *floodRate)
	fmt.Println("started")
	_, _ = io.Copy(io.Discard, os.Stdin) // ends when the parent closes it, or exits
	fmt.Println(stop())
}

// floodFromProcess is like flood, but runs in a process of its own. Thousands of waiting calls would
// otherwise slow down the garbage collector of the process that measures.
func (w world) floodFromProcess(user string, perSecond int) (stop func() int64) {
	cmd := exec.CommandContext(w.Context(), os.Args[0], "-flood", fmt.Sprint(perSecond), w.cluster.Target(), w.cluster.Certs(user))
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	w.must(err)
	out, err := cmd.StdoutPipe()
	w.must(err)
	w.must(cmd.Start())
	w.must(errOf(fmt.Fscanln(out, new(string))))
	return func() (done int64) {
		w.must(in.Close())
		w.must(errOf(fmt.Fscanln(out, &done)))
		w.must(cmd.Wait())
		return done
	}
}
