package api

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/resource/memory"
)

// shortBodyBytes is the size of a body that the fixed memory charge of a call covers.
const shortBodyBytes = 4 << 10

// requestBody is the body of a request to the gateway. It limits the size of each message, and
// charges it to the memory budget.
type requestBody struct {
	call   *gatewayCall
	from   io.Reader
	duplex bool // requests are read while responses are written

	limit, read int           // bytes of the current message
	buffered    memory.Charge // for the decoder of a stream, which keeps its largest buffer
	objects     int           // opening braces in a unary request
	decoded     memory.Charge // for those objects; zero for a stream
	transferred func()        // ends the monitoring of a unary request; may be nil
}

// open prepares the body for reading. For a unary call, it waits for the request's memory.
func (b *requestBody) open(r *http.Request) error {
	c, length := b.call, r.ContentLength
	budget, streams := c.gateway.port.Budget, c.method.stream != nil
	// Base64 adds a third to the size of a message, and the rest is for names and white space.
	b.from = r.Body
	b.limit = int(min(2*int64(c.gateway.port.MessageBytes), budget.Max()/memory.BodyCopies))
	b.duplex = streams && c.method.stream.ClientStreams && (length < 0 || length > shortBodyBytes)
	switch {
	case b.duplex:
		_ = c.http.EnableFullDuplex()
		_ = c.http.SetReadDeadline(time.Time{})
		c.Header().Set("Connection", "close") // the stream may end in the middle of the body
	case length > int64(b.limit):
		return b.tooLarge()
	case length <= shortBodyBytes: // short, or unknown
		head, err := io.ReadAll(io.LimitReader(r.Body, shortBodyBytes+1))
		if err != nil {
			return invalidBody(err)
		}
		b.from = bytes.NewReader(head)
		if len(head) <= shortBodyBytes {
			return nil
		}
		b.from = io.MultiReader(b.from, r.Body)
		length = int64(b.limit)
	}
	if streams {
		b.buffered = budget.Open(memory.Standing)
		return nil
	}
	b.decoded = budget.Open(memory.Standing)
	if err := c.exchange.ReserveRequest(int(length)); err != nil {
		return err
	}
	// The wait may have used up the timeout. As over gRPC, a slow client is disconnected only if
	// others wait for its memory.
	if length > memory.LongBodyBytes {
		_ = c.http.SetReadDeadline(time.Time{})
	}
	b.transferred = c.gateway.port.Transfer(c.ctx, int(length))
	return nil
}

func (b *requestBody) tooLarge() error {
	return grpcstatus.Errorf(codes.ResourceExhausted,
		"etcdserver: request is too large: its JSON may have at most %d bytes", b.limit)
}

func invalidBody(err error) error {
	if _, isStatus := grpcstatus.FromError(err); isStatus {
		return err
	}
	return grpcstatus.Errorf(codes.InvalidArgument, "%.1024v", err)
}

// Read implements io.Reader.
func (b *requestBody) Read(p []byte) (int, error) {
	if b.call.ctx.Err() != nil {
		return 0, io.EOF
	}
	n, err := b.from.Read(p)
	b.read += n
	if b.read > b.limit {
		return 0, b.tooLarge()
	}
	// A zero charge always grows.
	b.objects += bytes.Count(p[:n], []byte("{"))
	if more := decodedExcess(b.objects, b.read) - b.decoded.Bytes(); more > 0 {
		if refused := b.decoded.Grow(more); refused != nil {
			return 0, status(refused)
		}
	}
	if more := int64(b.read-shortBodyBytes)*jsonExpansion - b.buffered.Bytes(); more > 0 {
		if refused := b.buffered.Grow(more); refused != nil {
			return 0, errNoMemory
		}
	}
	return n, err
}

// Close implements io.Closer. net/http closes the original body.
func (b *requestBody) Close() error { return nil }

// received records that the request of a unary call has been read.
func (b *requestBody) received() {
	if b.transferred != nil {
		b.transferred()
	}
}

func (b *requestBody) release() {
	b.received()
	b.buffered.Release()
	b.decoded.Release()
}

// jsonCodec is etcd's JSON encoding.
type jsonCodec struct{ runtime.JSONPb }

// NewDecoder returns the decoder of a requestBody. If a message is invalid, the decoder fails the
// call and reports the end of the body. The generated code would lose the error's code, and would
// leave a stream open without telling its client.
func (j *jsonCodec) NewDecoder(r io.Reader) runtime.Decoder {
	b, d := r.(*requestBody), j.JSONPb.NewDecoder(r)
	return runtime.DecoderFunc(func(v any) error {
		err := d.Decode(v)
		b.read = 0
		if errors.Is(err, io.EOF) {
			return io.EOF
		}
		if size, most := proto.Size(v.(proto.Message)), b.call.gateway.port.MessageBytes; err == nil && size > most {
			err = grpcstatus.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)",
				size, most)
		}
		if err != nil {
			b.call.fail(invalidBody(err))
			return io.EOF
		}
		return nil
	})
}
