package cluster

import (
	"io"
	"time"
)

// delayedReader returns each chunk of its source a fixed time after it arrived. Unlike a sleep between
// reads, that does not make a chunk wait for those before it.
type delayedReader struct {
	chunks chan delayedChunk
	rest   delayedChunk
}

type delayedChunk struct {
	data []byte
	err  error
	due  time.Time
}

// delayed reads from a connection until it fails or stop is closed.
func (n *Network) delayed(from io.Reader, delay time.Duration, stop <-chan struct{}) io.Reader {
	const chunksMax, chunkBytes = 1024, 4 << 10
	r := &delayedReader{chunks: make(chan delayedChunk, chunksMax)}
	n.group.Go(func() {
		for err := error(nil); err == nil; {
			b, size := make([]byte, chunkBytes), 0
			size, err = from.Read(b)
			select {
			case r.chunks <- delayedChunk{b[:size], err, time.Now().Add(delay)}:
			case <-stop:
				return
			}
		}
	})
	return r
}

func (r *delayedReader) Read(b []byte) (int, error) {
	for len(r.rest.data) == 0 {
		if r.rest.err != nil {
			return 0, r.rest.err
		}
		r.rest = <-r.chunks
		time.Sleep(time.Until(r.rest.due))
	}
	size := copy(b, r.rest.data)
	r.rest.data = r.rest.data[size:]
	return size, nil
}

// bandwidth is the state of a Way that Throttle has limited.
type bandwidth struct {
	bytesPerSecond int
	freeAt         time.Time
}

// Throttle limits the bandwidth that all connections in each of the given directions share.
func (n *Network) Throttle(bytesPerSecond int, ways ...Way) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, w := range ways {
		n.thin[w] = &bandwidth{bytesPerSecond: bytesPerSecond}
	}
}

// reserve returns how long a chunk must wait for the bandwidth of its direction.
func (n *Network) reserve(w Way, bytes int) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	b := n.thin[w]
	if b == nil {
		return 0
	}
	wait := max(time.Until(b.freeAt), 0) + time.Duration(bytes)*time.Second/time.Duration(b.bytesPerSecond)
	b.freeAt = time.Now().Add(wait)
	return wait
}
