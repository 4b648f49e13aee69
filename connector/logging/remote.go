package logging

import (
	"context"
	"log/slog"
)

// WithRemote is like log.With("remote", address), but formats the attribute for each record instead of once. Use it for
// the loggers of a connection, which live long and log little.
func WithRemote(log *slog.Logger, address string) *slog.Logger {
	return slog.New(&remoteHandler{log.Handler(), address})
}

type remoteHandler struct {
	slog.Handler
	address string
}

func (h *remoteHandler) withRemote() slog.Handler {
	return h.Handler.WithAttrs([]slog.Attr{slog.String("remote", h.address)})
}

// Handle implements slog.Handler.
func (h *remoteHandler) Handle(ctx context.Context, r slog.Record) error {
	return h.withRemote().Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h *remoteHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return h.withRemote().WithAttrs(attrs)
}

// WithGroup implements slog.Handler.
func (h *remoteHandler) WithGroup(name string) slog.Handler { return h.withRemote().WithGroup(name) }
