package main

import (
	"io"
	"log/slog"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/safetext"
)

// newLogger returns the process logger, which writes to w, and the variable that changes its level at run time.
func newLogger(c connector.Log, w io.Writer) (*slog.Logger, *slog.LevelVar) {
	level := new(slog.LevelVar)
	_ = level.UnmarshalText([]byte(c.Level)) // The level has been validated.
	options := &slog.HandlerOptions{Level: level}
	if c.Format == "text" || c.Format == "auto" && cli.IsTerminal(w) {
		return slog.New(slog.NewTextHandler(w, options)), level
	}
	return slog.New(slog.NewJSONHandler(safetext.JSONWriter{Out: w}, options)), level
}
