package consensus

import (
	"context"
	"io"
	"log/slog"

	"github.com/hashicorp/go-hclog"
)

// newLogger returns a logger for Raft that writes only to slog.
func newLogger(out *slog.Logger, name string) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: name, Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(slogSink{out})
	return l
}

// slogSink implements hclog.SinkAdapter. Raft's info level becomes debug, because this package itself logs events such as leader changes.
type slogSink struct{ out *slog.Logger }

func (s slogSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug
	switch level {
	case hclog.Warn:
		to = slog.LevelWarn
	case hclog.Error:
		to = slog.LevelError
	}
	s.out.Log(context.Background(), to, "raft", append([]any{"source", name, "detail", msg}, args...)...)
}
