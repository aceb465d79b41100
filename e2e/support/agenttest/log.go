package agenttest

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
)

// Log collects log output, so that a test can wait for a line to be logged. The zero value is ready to use.
type Log struct {
	mu      sync.Mutex
	lines   []string
	written chan struct{} // closed by the next Write, to wake the callers of Wait
}

// Logger returns a logger that writes to the log.
func (l *Log) Logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// Write implements io.Writer.
func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(p))
	if l.written != nil {
		close(l.written)
		l.written = nil
	}
	return len(p), nil
}

// Wait waits for a line that contains all the given words, and returns it. It fails the test if ctx ends first.
func (l *Log) Wait(ctx context.Context, t testing.TB, words ...string) string {
	t.Helper()
	for {
		l.mu.Lock()
		for _, line := range l.lines {
			if containsAll(line, words) {
				l.mu.Unlock()
				return line
			}
		}
		if l.written == nil {
			l.written = make(chan struct{})
		}
		written := l.written
		l.mu.Unlock()
		select {
		case <-written:
		case <-ctx.Done():
			t.Fatalf("no line with %q in:\n%s", words, l)
		}
	}
}

func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.lines, "")
}

func containsAll(line string, words []string) bool {
	for _, w := range words {
		if !strings.Contains(line, w) {
			return false
		}
	}
	return true
}
