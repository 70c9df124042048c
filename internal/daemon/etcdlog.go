package daemon

import (
	"encoding/json"
	"errors"
	"io"
	"os"

	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/kvd-db/kvd/internal/etcd/flags"
	"github.com/kvd-db/kvd/internal/private"
	"github.com/kvd-db/kvd/kv"
)

// openEtcdLog opens the outputs of the log. They stay open until the process exits.
func openEtcdLog(l flags.Log) (io.Writer, error) {
	var all everyOutput
	for _, name := range l.Outputs {
		switch name {
		case "stderr":
			all = append(all, os.Stderr)
		case "stdout":
			all = append(all, os.Stdout)
		default:
			w, err := openLogFile(name, l.Rotation)
			if err != nil {
				return nil, kv.Errorf(kv.Invalid, "cannot log to %s: %v; correct --log-outputs or --log-rotation-config-json", name, err)
			}
			all = append(all, w)
		}
	}
	return all, nil
}

func openLogFile(path, rotation string) (io.Writer, error) {
	private.RestrictLog(path)
	if rotation == "" {
		return os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	}
	w := &lumberjack.Logger{}
	if err := json.Unmarshal([]byte(rotation), w); err != nil {
		return nil, err
	}
	w.Filename = path
	_, err := w.Write(nil) // opens the file
	return w, err
}

// everyOutput writes to several outputs. Unlike io.MultiWriter it continues after one has failed,
// so that a full disk does not silence standard error.
type everyOutput []io.Writer

func (all everyOutput) Write(p []byte) (most int, failures error) {
	for _, w := range all {
		n, err := w.Write(p)
		most, failures = max(most, n), errors.Join(failures, err)
	}
	if most == len(p) {
		return most, nil
	}
	return most, failures
}
