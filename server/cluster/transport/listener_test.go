package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// exhausted is the listener of a process without free file descriptors.
type exhausted struct{ *Queue }

func (exhausted) Accept() (net.Conn, error) {
	return nil, &net.OpError{Op: "accept", Err: os.NewSyscallError("accept4", syscall.EMFILE)}
}

func TestListenerOutlastsALackOfDescriptors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, err := NewListener(ListenerConfig{
			Inner: exhausted{NewQueue(nil)}, Logger: slog.New(slog.DiscardHandler),
			TLS: func() (*tls.Config, error) { return &tls.Config{}, nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := l.Run(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the listener gave up: %v", err)
		}
	})
}
