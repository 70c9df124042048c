package blob

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/kvd-db/kvd/internal/backoff"
	"github.com/kvd-db/kvd/kv"
)

// bucket is an S3 bucket. Each object is written with a single PUT, so no multipart upload can be
// left behind.
type bucket struct {
	client   atomic.Pointer[minio.Core]
	connect  func(region string) error // replaces the client
	keys     *keychain
	name     string
	retryFor time.Duration

	findsRegion   bool        // neither the endpoint nor a variable specifies the region
	unconditional bool        // the server has no conditional writes, and Claim has excluded other writers
	listsV1       atomic.Bool // the server does not implement ListObjectsV2
}

func (b *bucket) path(name string) string {
	return strings.TrimSuffix(s3Scheme+b.name+"/"+name, "/")
}

// retry calls step until it succeeds, fails permanently, or has failed for retryFor.
func (b *bucket) retry(ctx context.Context, name string, step func() error) error {
	pauses := backoff.Policy{Min: 100 * time.Millisecond, Max: 2 * time.Second}
	began := time.Now()
	for pause := pauses.Min; ; pause = pauses.Next(pause) {
		err := step()
		if b.relocate(ctx, err) {
			err = step()
		}
		if b.renews(err) {
			err = step()
		}
		// This also matters without an error: the library ends a canceled listing as if it were
		// complete.
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err == nil {
			return nil
		}
		if final := b.permanent(name, err); final != nil {
			return final
		}
		if time.Since(began) >= b.retryFor {
			if errors.Is(err, errCredentials) {
				return kv.Errorf(kv.Denied, "%v", err)
			}
			return fmt.Errorf("%s: the S3 server is not available (%v): check %s, or raise --retry-for", b.path(name), err, b.client.Load().EndpointURL())
		}
		select {
		case <-time.After(backoff.Jitter(pause)):
		case <-ctx.Done():
		}
	}
}

func (b *bucket) write(ctx context.Context, name string, data []byte, replace bool) error {
	var o minio.PutObjectOptions
	if replace {
		return b.replace(ctx, name, data)
	} else if !b.unconditional {
		o.SetMatchETagExcept("*")
	} else if found, err := b.exists(ctx, name); found || err != nil {
		// Checking before the write is safe only because Claim has excluded other writers.
		return cmp.Or(err, fs.ErrExist)
	}
	return b.put(ctx, name, data, o)
}

// replace repeats a refused upload with a condition, because a bucket's policy may require one.
func (b *bucket) replace(ctx context.Context, name string, data []byte) error {
	var o minio.PutObjectOptions
	refusal := b.put(ctx, name, data, o)
	if kv.KindOf(refusal) != kv.Denied {
		return refusal
	}
	if info, err := b.stat(ctx, name); err == nil {
		o.SetMatchETag(info.ETag)
		refusal = kv.Errorf(kv.Denied, "%s; the bucket must allow replacing an object, at least with a conditional write (If-Match)", kv.AsError(refusal).Message)
	} else {
		o.SetMatchETagExcept("*")
	}
	err := b.put(ctx, name, data, o)
	if kind := kv.KindOf(err); kind == kv.Denied || kind == kv.Invalid || errors.Is(err, fs.ErrExist) {
		return refusal
	}
	return err
}

// put returns fs.ErrExist if the condition in o does not hold.
func (b *bucket) put(ctx context.Context, name string, data []byte, o minio.PutObjectOptions) error {
	// The signature covers the MD5 header, with which the server verifies the body. Buckets with
	// Object Lock require such a checksum.
	sum := md5.Sum(data)
	o.DisableContentSha256 = true
	err := b.retry(ctx, name, func() error {
		_, err := b.client.Load().PutObject(ctx, b.name, name, bytes.NewReader(data),
			int64(len(data)), base64.StdEncoding.EncodeToString(sum[:]), "", o)
		return err
	})
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	// An earlier attempt, whose response was lost, may have stored the object.
	switch stored, bad := (Dir{backend: b}).Read(ctx, name); {
	case unlessMissing(bad) != nil:
		return bad
	case bad == nil && bytes.Equal(stored, data):
		return nil
	}
	return err
}

func (b *bucket) open(ctx context.Context, name string) (io.ReadCloser, error) {
	d := &download{bucket: b, ctx: ctx, object: name}
	if err := b.retry(ctx, name, d.request); err != nil {
		return nil, err
	}
	return d, nil
}

// download reads an object. If the connection breaks, it requests the rest.
type download struct {
	*bucket
	ctx          context.Context
	object, etag string
	offset, size int64
	body         io.ReadCloser // nil after a failure
}

var errReplaced = minio.ErrorResponse{
	StatusCode: http.StatusGone, Code: "Replaced", Message: "the object changed while it was read",
}

func (d *download) request() error {
	var o minio.GetObjectOptions
	if d.offset > 0 {
		o.Set("Range", fmt.Sprintf("bytes=%d-", d.offset))
	}
	body, info, header, err := d.client.Load().GetObject(d.ctx, d.name, d.object, o)
	switch {
	case err != nil:
		return err
	case d.offset == 0:
		d.etag = info.ETag
		d.size = info.Size
	case info.ETag != d.etag:
		_ = body.Close()
		return errReplaced
	case header.Get("Content-Range") == "": // the server ignores ranges
		if _, err := io.CopyN(io.Discard, body, d.offset); err != nil {
			_ = body.Close()
			return err
		}
	}
	d.body = body
	return nil
}

func (d *download) Read(b []byte) (n int, err error) {
	if d.offset == d.size {
		return 0, io.EOF
	}
	var ended bool
	err = d.retry(d.ctx, d.object, func() (err error) {
		if d.body == nil {
			if err := d.request(); err != nil {
				return err
			}
		}
		n, err = d.body.Read(b)
		d.offset += int64(n)
		ended = err == io.EOF
		if err != nil {
			_ = d.Close()
		}
		// Bytes that arrived before a failure are returned first. The body is closed, so the next
		// Read requests the rest.
		if n > 0 || ended {
			return nil
		}
		return err
	})
	if ended {
		d.size = d.offset
	}
	return n, err
}

func (d *download) Close() (err error) {
	if d.body != nil {
		err = d.body.Close()
		d.body = nil
	}
	return err
}

func (b *bucket) stat(ctx context.Context, name string) (info minio.ObjectInfo, err error) {
	err = b.retry(ctx, name, func() (err error) {
		info, err = b.client.Load().StatObject(ctx, b.name, name, minio.StatObjectOptions{})
		return err
	})
	return info, err
}

func (b *bucket) exists(ctx context.Context, name string) (bool, error) {
	_, err := b.stat(ctx, name)
	return err == nil, unlessMissing(err)
}

func (b *bucket) list(ctx context.Context, dir string) (all []Entry, err error) {
	o := minio.ListObjectsOptions{Prefix: strings.TrimPrefix(dir+"/", "/"), FetchOwner: new(false)}
	read := func() error {
		all = all[:0]
		o.UseV1 = b.listsV1.Load()
		for x := range b.client.Load().ListObjectsIter(ctx, b.name, o) {
			switch name, _, nested := strings.Cut(strings.TrimPrefix(x.Key, o.Prefix), "/"); {
			case x.Err != nil:
				return x.Err
			case name == "": // web consoles create an empty object with the name of the directory
			case nested: // a server that ignores the delimiter lists every object in a subdirectory
				all = append(all, Entry{Name: name + "/"})
			default:
				all = append(all, Entry{name, x.Size})
			}
		}
		return nil
	}
	err = b.retry(ctx, dir, func() error {
		if err := read(); o.UseV1 || minio.ToErrorResponse(err).Code != minio.NotImplemented {
			return err
		}
		b.listsV1.Store(true)
		return read()
	})
	return all, err
}

func (b *bucket) remove(ctx context.Context, name string) error {
	return unlessMissing(b.retry(ctx, name, func() error {
		return b.client.Load().RemoveObject(ctx, b.name, name, minio.RemoveObjectOptions{})
	}))
}
