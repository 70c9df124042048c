package differential

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// watchPair is the same watch on both sides, each on a stream of its own. Neither is read until
// the pair is closed, so watchers also fall behind.
type watchPair struct {
	request   *pb.WatchCreateRequest
	node      int
	etcd, kvd pb.Watch_WatchClient
	cancel    context.CancelFunc
}

func (r *run) openWatch(q *pb.WatchCreateRequest) {
	ctx, cancel := context.WithCancel(r.t.Context())
	defer time.AfterFunc(deadline, cancel).Stop()
	open := func(conn *grpc.ClientConn, q *pb.WatchCreateRequest) (pb.Watch_WatchClient, *pb.WatchResponse) {
		stream, err := pb.NewWatchClient(conn).Watch(ctx)
		if err != nil {
			r.t.Fatal(err)
		}
		_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: q}}) // Recv returns the stream's error
		created, err := stream.Recv()
		if err != nil {
			r.t.Fatalf("%v\n%s", err, describe(q))
		}
		return stream, created
	}
	r.requests++
	w := &watchPair{request: q, node: r.IntN(len(r.kvd)), cancel: cancel}
	// Fragments change only the framing, and etcd takes quadratic time to cut them.
	whole := proto.CloneOf(q)
	whole.Fragment = false
	if q.StartRevision == 0 {
		// Such a watch starts after the newest revision that its node knows, as at a follower of etcd.
		// A linearizable read brings the node up to date.
		if _, err := pb.NewKVClient(r.kvd[w.node]).Range(ctx, &pb.RangeRequest{Key: everything, CountOnly: true}); err != nil {
			r.t.Fatal(err)
		}
	}
	var got, want *pb.WatchResponse
	w.kvd, got = open(r.kvd[w.node], q)
	w.etcd, want = open(r.etcd, whole)
	// Unless it says where the watch starts, the header may lag, as it does at a follower of etcd.
	if (got.Canceled || q.StartRevision != 0) && got.Header.GetRevision() < want.Header.GetRevision() {
		got.Header = want.Header
	}
	r.report(w.node, q, difference(got.ProtoReflect(), want.ProtoReflect()))
	if got.Canceled || want.Canceled {
		cancel()
		return
	}
	r.watches = append(r.watches, w)
}

// closeWatches compares the events of the oldest watches and ends them, until only keep are left.
func (r *run) closeWatches(keep int) {
	for ; len(r.watches) > keep; r.watches = r.watches[1:] {
		w := r.watches[0]
		if w.request.StartRevision > r.revision { // etcd reports no progress before the start
			r.compare(&pb.PutRequest{Key: r.key()})
		}
		timeout := time.AfterFunc(deadline, w.cancel)
		got, err := drain(w.kvd, r.revision)
		want, wantErr := drain(w.etcd, r.revision)
		timeout.Stop()
		w.cancel()
		if err != nil || wantErr != nil {
			r.t.Fatalf("a watch at node %d did not reach revision %d: kvd %v, etcd %v\n%s", w.node, r.revision, err, wantErr, describe(w.request))
		}
		if err := checkFraming(got, w.request.Fragment); err != nil {
			r.report(w.node, w.request, err.Error())
		}
		all := joined(want)
		r.events += len(all.Events)
		r.report(w.node, w.request, difference(joined(got).ProtoReflect(), all.ProtoReflect()))
	}
}

// drain reads a stream until it reports progress up to a revision, or its watch is canceled.
func drain(stream pb.Watch_WatchClient, revision int64) (responses []*pb.WatchResponse, err error) {
	stop, stopped := make(chan struct{}), make(chan struct{})
	defer func() { close(stop); <-stopped }()
	go func() {
		defer close(stopped)
		// etcd ignores the request while the watcher is behind.
		for stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}) == nil {
			select {
			case <-stop:
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()
	for {
		r, err := stream.Recv()
		switch {
		case err != nil:
			return nil, err
		case r.Canceled:
			return append(responses, r), nil
		case len(r.Events) > 0:
			responses = append(responses, r)
		case r.Header.GetRevision() >= revision:
			return responses, nil
		}
	}
}

// joined returns what a watch has said, however it was divided into messages.
func joined(responses []*pb.WatchResponse) *pb.WatchResponse {
	all := &pb.WatchResponse{}
	for _, r := range responses {
		all.Events = append(all.Events, r.Events...)
		all.WatchId, all.Canceled, all.CancelReason, all.CompactRevision = r.WatchId, r.Canceled, r.CancelReason, r.CompactRevision
	}
	return all
}

// checkFraming requires that a revision is divided only into fragments that were asked for, and
// that a message exceeds gRPC's default limit only if it cannot be divided.
func checkFraming(responses []*pb.WatchResponse, fragments bool) error {
	const messageBytesMax = 4 << 20
	var previous int64
	continued := false
	for _, r := range responses {
		if len(r.Events) == 0 {
			continue
		}
		first, last := r.Events[0].Kv.ModRevision, r.Events[len(r.Events)-1].Kv.ModRevision
		switch divisible := first != last || fragments && len(r.Events) > 1; {
		case r.Fragment && !fragments:
			return errors.New("kvd sent a fragment that was not asked for")
		case first == previous && !continued:
			return fmt.Errorf("kvd divided revision %d without marking a fragment", first)
		case r.Header.GetRevision() < last:
			return fmt.Errorf("kvd sent revision %d under the header of %d", last, r.Header.GetRevision())
		case divisible && proto.Size(r) > messageBytesMax:
			return fmt.Errorf("kvd sent revisions %d to %d in a message of %d bytes", first, last, proto.Size(r))
		}
		previous, continued = last, r.Fragment
	}
	if continued {
		return errors.New("kvd's last fragment announces another")
	}
	return nil
}
