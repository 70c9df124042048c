package transfer

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"time"

	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// Item is one key and value to import or verify.
type Item struct {
	Key     []byte
	Bytes   int64                  // expected length of the value
	Read    func() ([]byte, error) // returns the value; call at most once
	Expires time.Time              // zero means never
	// Timed is set if the source states lifetimes, so that a zero Expires calls for a permanent key.
	Timed bool
	// Skip is the reason for skipping the item, or "" to process it.
	Skip string
	// Expired marks a skipped item whose time is up, so that skipping it loses nothing.
	Expired bool
}

// Tree returns the files under root as items, in lexical order. Each key is prefix followed by the
// file's relative path. root may be a symbolic link; links below it are skipped.
func Tree(root string, prefix []byte) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		// Resolving a link once keeps the walk in one tree, even if the link is replaced meanwhile.
		root, err := filepath.EvalSymlinks(root)
		if err != nil {
			yield(Item{}, err)
			return
		}
		err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			if d.IsDir() {
				return nil
			}
			item, err := fileItem(root, path, d, prefix)
			if err != nil {
				return err
			}
			if !yield(item, nil) {
				return fs.SkipAll
			}
			return nil
		})
		if err != nil {
			yield(Item{}, err)
		}
	}
}

func fileItem(root, path string, d fs.DirEntry, prefix []byte) (Item, error) {
	rel, err := filepath.Rel(root, path)
	if err != nil {
		return Item{}, err
	}
	info, err := d.Info()
	if err != nil {
		return Item{}, err
	}
	it := Item{Key: append(bytes.Clone(prefix), filepath.ToSlash(rel)...), Bytes: info.Size()}
	it.Read = func() ([]byte, error) { return readFile(path) }
	switch {
	case !d.Type().IsRegular():
		it.Skip = "not a regular file"
	case len(it.Key) > kv.KeyBytesMax:
		it.Skip = fmt.Sprintf("the key has %d bytes, the limit is %d", len(it.Key), kv.KeyBytesMax)
	case info.Size() > kv.ValueBytesMax:
		it.Skip = fmt.Sprintf("the value has %d bytes, the limit is %d", info.Size(), kv.ValueBytesMax)
	}
	return it, nil
}

// readFile reads a file and checks its size again, because it may have grown since it was listed.
func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, kv.ValueBytesMax+1))
	if err == nil && len(b) > kv.ValueBytesMax {
		err = kv.LimitError("the length of "+path, kv.ValueBytesMax, int64(len(b)),
			"store it in parts under several keys")
	}
	return b, err
}

// LineBytesMax is the maximum length of a JSON line. It fits the longest key and value with every
// byte written as a six-character escape.
const LineBytesMax = 6*(kv.ValueBytesMax+kv.KeyBytesMax) + 1024

// plainItem converts an object in DialectPlain to an item.
func (d *decoder) plainItem(f fields) (Item, error) {
	switch {
	case string(f["key"]) == "null" && f["value"] != nil:
		return Item{}, errors.New("the key is null: give the pair a key, or remove it")
	case string(f["value"]) == "null" && f["key"] != nil:
		return Item{}, errors.New(`the value is null, which cannot be stored: write "" for an empty value, or remove the pair`)
	case f["key"] == nil || f["value"] == nil:
		return Item{}, fmt.Errorf(`a pair must have both "key" and "value", but this object has the fields %v: `+
			`pass --key-field NAME if it is a record, or --dialect map if its field names are the keys%s`, f, wrapperHint(f))
	}
	var value []byte
	key, err := keyOf(f["key"])
	switch {
	case err != nil:
	case string(f[base64Field]) == "true" && d.Dialect == "" && !d.Ignored.has(base64Field):
		if value, err = f.base64("value"); err != nil {
			return Item{}, fmt.Errorf("%w, although %q is true: correct it, or pass --dialect plain to store all values as they are", err, base64Field)
		}
		delete(f, base64Field)
	default:
		value, err = valueOf(f["value"])
	}
	if err != nil {
		return Item{}, errNoPair(err)
	}
	return d.pair(f, key, value)
}

// base64Field marks a value as base64, as in the bulk format of Cloudflare's KV store.
const base64Field = "base64"

// pair returns the item for the decoded key and value of f, if the other fields allow that.
func (d *decoder) pair(f fields, key, value []byte) (Item, error) {
	if len(f) > 2 || f["value"] == nil {
		if err := d.checkFields(f, "key", "value", expiresField); err != nil {
			return Item{}, err
		}
	}
	expires, err := d.expiry(f)
	item := pairItem(d.prefix, key, value, expires)
	item.Timed = d.Ignored.keepsExpiry()
	return item, err
}

func errNoPair(cause error) error {
	return fmt.Errorf(`%w; each line must be {"key": ..., "value": ...}; see kvcli help formats for other forms`, cause)
}

// Lines calls JSONOptions.Lines with the default options.
func Lines(in *bufio.Reader, prefix []byte) iter.Seq2[Item, error] {
	return JSONOptions{}.Lines(in, prefix)
}

// Lines returns the items in JSON lines of the form {"key": ..., "value": ...}, with bytes encoded
// as in package output. It ignores other fields that do not affect the value, such as the version
// that scan prints.
// Input that begins as an array or an etcd response, and a map, are passed to Objects.
func (o JSONOptions) Lines(in *bufio.Reader, prefix []byte) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		const etcdStart = `{"header":{`
		// The next read repeats any error.
		if first, _ := in.Peek(len(etcdStart)); bytes.HasPrefix(first, []byte("[")) ||
			string(first) == etcdStart || o.Dialect == DialectMap || o.Records != "" {
			o.Objects(in, prefix)(yield)
			return
		}
		o.newDecoder(prefix).items(yield, func(visit visitor) error {
			for line := 1; ; line++ {
				text, err := literal.ReadLine(in, LineBytesMax, errLongLine)
				if err == io.EOF {
					return nil
				}
				if err == nil && len(bytes.TrimSpace(text)) > 0 {
					err = visit(text, line)
				}
				if err != nil {
					return inLine(line, err)
				}
			}
		})
	}
}

// errStopped ends a scan whose consumer wants no more items. As a kv.Error, it passes inLine unchanged.
var errStopped = kv.Errorf(kv.Canceled, "the import has stopped")

// items yields the items of the objects that scan visits, and then any error.
func (d *decoder) items(yield func(Item, error) bool, scan func(visitor) error) {
	err := scan(func(text []byte, line int) error {
		ready, err := d.decode(text)
		if err != nil {
			return inLine(line, err)
		}
		for _, item := range ready {
			if !yield(item, nil) {
				return errStopped
			}
		}
		return nil
	})
	if err == nil && len(d.held) > 0 {
		err = kv.Errorf(kv.Invalid, "%v", errKeysOnly)
	}
	if err != nil && err != errStopped {
		yield(Item{}, err)
	}
}

// inLine adds a line number to err. It leaves a kv.Error unchanged, because the readers that return
// one include the position.
func inLine(n int, err error) error {
	if err == nil || errors.As(err, new(*kv.Error)) {
		return err
	}
	return kv.Errorf(kv.Invalid, "line %d: %v", n, err)
}

// pairItem returns an item for a value that is already in memory.
func pairItem(prefix, key, value []byte, expires time.Time) Item {
	it := Item{Key: append(append([]byte{}, prefix...), key...), Bytes: int64(len(value)), Expires: expires}
	it.Read = func() ([]byte, error) { return value, nil }
	switch {
	case !expires.IsZero() && !time.Now().Before(expires):
		it.Skip = "the key has expired"
		it.Expired = true
	case len(it.Key) == 0:
		it.Skip = "the key is empty"
	case len(it.Key) > kv.KeyBytesMax:
		it.Skip = fmt.Sprintf("the key has %d bytes, the limit is %d", len(it.Key), kv.KeyBytesMax)
	case it.Bytes > kv.ValueBytesMax:
		it.Skip = fmt.Sprintf("the value has %d bytes, the limit is %d", it.Bytes, kv.ValueBytesMax)
	}
	return it
}

var errLongLine = fmt.Errorf("the line or object is longer than %d bytes", LineBytesMax)
