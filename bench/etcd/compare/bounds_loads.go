package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/internal/load/ycsb"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// The sizes of the loads at -scale 1.
const (
	commitValues     = 10
	commitValueBytes = 4_000_000
	largeValueBytes  = 1_000_000
	largeValueNames  = 2000
	fewValueNames    = 20
	listedObjects    = 10_000
	objectBytes      = 10_000
	observedPerCrowd = 8200
)

const (
	largeKey = "large"
	// objectPrefix begins all keys that etcdPool.fill writes.
	objectPrefix = ycsb.KeyPrefix
)

// pressure is a load that takes a node's memory unless the node bounds it.
type pressure struct {
	name    string
	clients int // each has connections of its own
	run     func(d *pressureDriver, ctx context.Context, number int) error
}

var pressures = []pressure{
	{"commits", 8, (*pressureDriver).commit},
	{"get", 2, (*pressureDriver).get},
	{"listings", 25, (*pressureDriver).list},
	{"watches", 90, (*pressureDriver).watch},
	{"observers", 1, (*pressureDriver).observe},
}

func pressureNames() (names []string) {
	for _, p := range pressures {
		names = append(names, p.name)
	}
	return names
}

// pressureVariable holds a pressureOrder as JSON, and makes this program a load generator. In a
// process of its own, a load's goroutines and garbage delay neither the small requests nor the other
// loads, and a kill ends tens of thousands of calls at once.
const pressureVariable = "KVD_DUEL_PRESSURE"

// pressureOrder tells the load generator what to do.
type pressureOrder struct {
	Loads    []string
	Crowd    int
	Scale    float64
	Target   string // for kvd's client
	Endpoint string // the etcd port of a follower
}

// tally counts the operations of one load.
type tally struct {
	Begun, Completed, Retryable, Refused int
	Errors                               map[string]int
}

// pressureMain returns at once unless this process is the load generator. That prints its tallies
// as lines of JSON until it is killed.
func pressureMain() {
	text := os.Getenv(pressureVariable)
	if text == "" {
		return
	}
	var order pressureOrder
	exitOn(json.Unmarshal([]byte(text), &order))
	var mu sync.Mutex
	tallies := map[string]*tally{}
	value := make([]byte, scaled(commitValueBytes, order.Scale))
	rand.Read(value)
	for _, p := range pressures {
		if !slices.Contains(order.Loads, p.name) {
			continue
		}
		d := &pressureDriver{pressureOrder: order, value: value, mu: &mu, tally: &tally{Errors: map[string]int{}}}
		tallies[p.name] = d.tally
		for number := range p.clients * order.Crowd {
			go func() { exitOn(p.run(d, context.Background(), number)) }()
		}
	}
	for range time.Tick(100 * time.Millisecond) {
		mu.Lock()
		line, err := json.Marshal(tallies)
		mu.Unlock()
		exitOn(err)
		fmt.Fprintf(os.Stderr, "%s\n", line)
	}
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "load generator:", err)
		os.Exit(1)
	}
}

// pressureDriver runs the clients of one load. They end with the process.
type pressureDriver struct {
	pressureOrder
	value []byte

	mu    *sync.Mutex
	tally *tally
}

// repeat runs an operation in a closed loop, and backs off after errors. An operation that stays
// open, as a watch does, calls completed when it is established and returns only if it fails.
func (d *pressureDriver) repeat(op func(completed func()) error) error {
	const backoffMin, backoffMax = 100 * time.Millisecond, time.Second
	count := func(n *int) {
		d.mu.Lock()
		defer d.mu.Unlock()
		*n++
	}
	for backoff := backoffMin; ; {
		count(&d.tally.Begun)
		err := op(func() { count(&d.tally.Completed) })
		if err == nil {
			backoff = backoffMin
			continue
		}
		text := errorText(err)
		d.mu.Lock()
		d.tally.Errors[text]++
		if retryable(err) {
			d.tally.Retryable++
		} else {
			d.tally.Refused++
		}
		d.mu.Unlock()
		time.Sleep(backoff)
		backoff = min(2*backoff, backoffMax)
	}
}

// retryable reports whether an error of either client invites the same request again.
func retryable(err error) bool {
	// A commit that ran out of time may have an unknown outcome. That is not a permanent rejection.
	return slices.Contains([]kv.Kind{kv.Unavailable, kv.NotLeader, kv.Timeout, kv.Ambiguous}, kv.KindOf(err)) ||
		status.Code(err) == codes.Unavailable || errors.Is(rpctypes.Error(err), rpctypes.ErrTooManyRequests)
}

// repeatNative repeats an operation on a new client of kvd.
func (d *pressureDriver) repeatNative(ctx context.Context, op func(c *client.Client) error) error {
	var c *client.Client
	return d.repeat(func(completed func()) (err error) {
		if c == nil {
			if c, err = client.Open(ctx, d.Target, client.WithLogger(slog.New(slog.DiscardHandler))); err != nil {
				return err
			}
		}
		if err = op(c); err == nil {
			completed()
		}
		return err
	})
}

// commit goes past Tx.Put, which copies each value: with 80 clients the generator would spend the
// whole measurement on page faults.
func (d *pressureDriver) commit(ctx context.Context, number int) error {
	return d.repeatNative(ctx, func(c *client.Client) error {
		router := c.Admin().Router()
		keyspace, err := router.OrdinaryKeyspace(ctx, c.Keyspace())
		if err != nil {
			return err
		}
		call := router.NewCall()
		defer call.Release()
		call.Commit = kv.Commit{}
		for i := range commitValues {
			key := keyspace.FullKey(fmt.Appendf(nil, "bulk/%d/%d", number, i))
			call.Commit.Writes = append(call.Commit.Writes, kv.Write{Kind: kv.WritePut, Key: key, Value: d.value})
		}
		call.Op = routing.Op{Key: call.Commit.Writes[0].Key, Request: kv.Request{Commit: &call.Commit}}
		if _, err := call.Do(ctx); err != nil {
			return err
		}
		return nil
	})
}

// get asks for more than a node's memory, which cannot arrive before the deadline. Every second
// client asks for less, so that the tally shows whether large reads progress.
func (d *pressureDriver) get(ctx context.Context, number int) error {
	keys := slices.Repeat([][]byte{[]byte(largeKey)}, largeValueNames)
	if number%2 == 1 {
		keys = keys[:fewValueNames]
	}
	return d.repeatNative(ctx, func(c *client.Client) error {
		pairs, err := c.GetMany(ctx, keys)
		if err == nil && pairs[len(keys)-1].Version == 0 {
			return load.ErrNotFound
		}
		return err
	})
}

// dial connects without etcd's client, which would retry and would read watches.
func (d *pressureDriver) dial() (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+d.Endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)))
}

// lengthCodec decodes a response to its length, which leaves the CPUs to the servers.
type lengthCodec struct{ encoding.CodecV2 }

func (lengthCodec) Unmarshal(data mem.BufferSlice, length any) error {
	*length.(*int) = data.Len()
	return nil
}

func (d *pressureDriver) list(ctx context.Context, _ int) error {
	conn, err := d.dial()
	if err != nil {
		return err
	}
	q := &pb.RangeRequest{Key: []byte(objectPrefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(objectPrefix))}
	return d.repeat(func(completed func()) error {
		var length int
		if err := conn.Invoke(ctx, pb.KV_Range_FullMethodName, q, &length, grpc.ForceCodecV2(lengthCodec{encoding.GetCodecV2("proto")})); err != nil {
			return err
		}
		if want := scaled(listedObjects, d.Scale) * objectBytes; length < want {
			return fmt.Errorf("a listing has %d bytes, less than the %d of its values", length, want)
		}
		completed()
		return nil
	})
}

// watch asks for all history of the objects, and reads nothing after the confirmation.
func (d *pressureDriver) watch(ctx context.Context, _ int) error {
	conn, err := d.dial()
	if err != nil {
		return err
	}
	q := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		Key: []byte(objectPrefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(objectPrefix)), StartRevision: 1,
	}}}
	return d.repeat(func(completed func()) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stream, err := pb.NewWatchClient(conn).Watch(ctx)
		if err != nil {
			return err
		}
		_ = stream.Send(q) // Recv returns the stream's error
		r, err := stream.Recv()
		if err != nil {
			return err
		}
		if r.Canceled {
			return fmt.Errorf("the watch was canceled: %s", r.CancelReason)
		}
		completed()
		<-stream.Context().Done()
		return errors.New("the connection of an unread watch has ended")
	})
}

func electionName(i int) string { return fmt.Sprintf("election/%06d", i) }

// observe follows many elections over one connection. Each has a leader, so the first response
// shows that the call is served; then it waits for a change that never comes.
func (d *pressureDriver) observe(ctx context.Context, number int) error {
	conn, err := d.dial()
	if err != nil {
		return err
	}
	count := scaled(observedPerCrowd, d.Scale)
	for i := range count {
		q := &v3electionpb.LeaderRequest{Name: []byte(electionName(number*count + i))}
		go d.repeat(func(completed func()) error {
			stream, err := v3electionpb.NewElectionClient(conn).Observe(ctx, q)
			for err == nil {
				if _, err = stream.Recv(); err == nil {
					completed()
				}
			}
			return err
		})
	}
	return nil
}
