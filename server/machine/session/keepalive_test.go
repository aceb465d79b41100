package session

import (
	"bytes"
	"context"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
)

func TestASilentConnectionIsPingedOnceAndClosedInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pinger{began: time.Now()}
		time.Sleep(pingBeat / 3)
		server, agent := net.Pipe()
		p.watch(server)
		got, _ := io.ReadAll(agent)
		if took := time.Since(p.began); !bytes.Equal(got, pingFrame[:]) || took != pingAfter+pingTimeout {
			t.Errorf("got %x, and the end after %s", got, took)
		}
	})
}

func TestAPingWaitsForTheEndOfAFrame(t *testing.T) {
	empty, long := make([]byte, frameHeader), make([]byte, frameHeader+258)
	long[1], long[2] = 1, 2
	for cut := 1; cut < len(long); cut++ {
		synctest.Test(t, func(t *testing.T) {
			server, agent := net.Pipe()
			c := (&pinger{began: time.Now()}).watch(server)
			go func() {
				_, _ = c.Write(slices.Concat(empty, long[:cut]))
				time.Sleep(pingAfter + pingBeat)
				_, _ = c.Write(long[cut:])
			}()
			if got, _ := io.ReadAll(agent); !bytes.Equal(got, slices.Concat(empty, long, pingFrame[:])) {
				t.Fatalf("with a pause after %d bytes: got %x", cut, got)
			}
		})
	}
}

type pingedListener struct {
	net.Listener
	*pinger
}

func (l pingedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.watch(conn), nil
}

func TestAGRPCClientStaysConnectedBesideABlockedConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, listener, server := &pinger{began: time.Now()}, bufconn.Listen(4096), grpc.NewServer()
		blocked, _ := net.Pipe()
		p.watch(blocked)
		go server.Serve(pingedListener{listener, p})
		defer server.Stop()
		client, err := grpc.NewClient("passthrough:///server", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return listener.Dial() }))
		if err != nil {
			t.Fatal(err)
		}
		client.Connect()
		time.Sleep(10 * pingAfter)
		if got := client.GetState(); got != connectivity.Ready {
			t.Errorf("the client is %s", got)
		}
		_ = client.Close()
		time.Sleep(2 * pingAfter)
		p.mu.Lock()
		defer p.mu.Unlock()
		if len(p.watched) > 0 {
			t.Errorf("%d closed connections are still watched", len(p.watched))
		}
	})
}
