package interrupt

import (
	"context"
	"errors"
	"io"
	"os"
)

// Call returns the result of f, or the error of ctx if that ends first. The kernel offers no way to
// cancel some waits, such as that for the other end of a FIFO, so f then continues on its own. If it
// still succeeds, and its result is an io.Closer, that is closed.
func Call[T any](ctx context.Context, f func() (T, error)) (none T, _ error) {
	if err := ctx.Err(); err != nil {
		return none, err
	}
	type result struct {
		value T
		err   error
	}
	done := make(chan result)
	go func() {
		value, err := f()
		select {
		case done <- result{value, err}:
		case <-ctx.Done():
			if c, ok := any(value).(io.Closer); ok && err == nil {
				_ = c.Close() // it was never used
			}
		}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// Reader returns a reader whose waits end with ctx. It returns a regular file itself, which never waits.
func Reader(ctx context.Context, r io.Reader) io.Reader {
	if f, ok := r.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return f
		}
	}
	return &reader{ctx: ctx, from: r}
}

type reader struct {
	ctx    context.Context
	from   io.Reader
	buffer []byte // an abandoned read must not write to the caller's memory
}

func (r *reader) Read(b []byte) (int, error) {
	if len(r.buffer) < len(b) {
		r.buffer = make([]byte, len(b))
	}
	own := r.buffer[:len(b)]
	n, err := Call(r.ctx, func() (int, error) { return r.from.Read(own) })
	return copy(b, own[:n]), err
}

// Open opens a file, which may be a FIFO or a terminal, for reading through Reader.
func Open(ctx context.Context, path string) (_ io.Reader, closer func(), _ error) {
	f, err := Call(ctx, func() (*os.File, error) { return os.Open(path) })
	if err != nil {
		return nil, nil, err
	}
	return Reader(ctx, f), func() { _ = f.Close() }, nil // the file was only read
}

// ReadFile is like os.ReadFile, but ends with ctx.
func ReadFile(ctx context.Context, path string) ([]byte, error) {
	in, closer, err := Open(ctx, path)
	if err != nil {
		return nil, err
	}
	defer closer()
	return io.ReadAll(in)
}

// WriteFile is like os.WriteFile, but ends with ctx. A FIFO that is opened only afterwards gets no data.
func WriteFile(ctx context.Context, path string, data []byte, mode os.FileMode) error {
	f, err := Call(ctx, func() (*os.File, error) { return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode) })
	if err != nil {
		return err
	}
	_, err = Call(ctx, func() (int, error) { return f.Write(data) })
	return errors.Join(err, f.Close())
}
