package logging

import (
	"context"
	"log/slog"
	"slices"

	"github.com/hashicorp/go-hclog"
)

// slogHandler adapts a logger to slog.Handler.
type slogHandler struct {
	to   hclog.Logger
	args []any
}

// Slog returns a slog.Logger that writes to the given logger, for packages such as internal/router.
func Slog(to hclog.Logger) *slog.Logger { return slog.New(slogHandler{to: to}) }

func levelOf(l slog.Level) hclog.Level {
	switch {
	case l < slog.LevelInfo:
		return hclog.Debug
	case l < slog.LevelWarn:
		return hclog.Info
	case l < slog.LevelError:
		return hclog.Warn
	}
	return hclog.Error
}

// Enabled reports whether messages of the given level are logged.
func (h slogHandler) Enabled(_ context.Context, l slog.Level) bool {
	return levelOf(l) >= h.to.GetLevel()
}

// Handle writes one message.
func (h slogHandler) Handle(_ context.Context, r slog.Record) error {
	args := slices.Clone(h.args)
	r.Attrs(func(a slog.Attr) bool {
		args = append(args, a.Key, a.Value.Any())
		return true
	})
	h.to.Log(levelOf(r.Level), r.Message, args...)
	return nil
}

// WithAttrs returns a handler that adds attrs to every message.
func (h slogHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.args = slices.Clone(h.args)
	for _, a := range attrs {
		h.args = append(h.args, a.Key, a.Value.Any())
	}
	return h
}

// WithGroup returns a handler that uses name as the logger's subsystem name.
func (h slogHandler) WithGroup(name string) slog.Handler {
	h.to = h.to.Named(name)
	return h
}
