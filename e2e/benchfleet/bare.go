//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/provisionr/provisionr/client"
	"github.com/provisionr/provisionr/server/machine/session"
)

const (
	bareAddress = "127.0.0.1:7000"
	broadcasts  = 5
	// Each answer to a broadcast is written as a row of rowSize bytes. Up to maxBatch that are waiting share one fsync.
	rowSize, maxBatch = 256, 256
)

// baseline contains the measurements of the bare server. A broadcast includes writing the responses to disk.
type baseline struct {
	handshakes, broadcast, broadcastCPU time.Duration
	clientKiB                           float64
}

// Bare is the baseline that the real server is compared with: a gRPC server with the same transport settings and no logic. It runs in a
// child process and is controlled through net/rpc.
type Bare struct {
	answers chan error

	mu      sync.Mutex
	streams []chan struct{}
}

// Listen starts the server. It borrows the certificate of the administrator whose configuration file is given.
func (b *Bare) Listen(adminConfig string, _ *bool) error {
	admin, err := loadAdmin(adminConfig)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", bareAddress)
	if err != nil {
		return err
	}
	config := bareTLS(admin)
	b.answers = make(chan error, maxBatch)
	server := grpc.NewServer(append(session.ServerOptions(config, func(time.Duration) {}), grpc.UnknownServiceHandler(b.serve))...)
	go func() { _ = server.Serve(listener) }() // It ends with the process.
	return nil
}

func (b *Bare) serve(_ any, stream grpc.ServerStream) error {
	due := make(chan struct{}, 1)
	b.mu.Lock()
	b.streams = append(b.streams, due)
	b.mu.Unlock()
	err := stream.SendHeader(nil)
	for range due {
		if err == nil {
			err = stream.SendMsg(wrapperspb.Bytes(make([]byte, fileSize)))
		}
		if err == nil {
			err = stream.RecvMsg(&wrapperspb.BytesValue{})
		}
		b.answers <- err
	}
	return err
}

// Broadcast sends each client as many bytes as the managed file has, and waits until a row for each answer is durable in a file.
func (b *Bare) Broadcast(file string, _ *bool) error {
	log, err := os.Create(file)
	if err != nil {
		return err
	}
	defer log.Close()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, due := range b.streams {
		due <- struct{}{}
	}
	rows := 0
	for range b.streams {
		if err := <-b.answers; err != nil {
			return err
		}
		if rows++; rows < maxBatch && len(b.answers) > 0 {
			continue
		}
		_, err := log.Write(make([]byte, rows*rowSize))
		if err := errors.Join(err, log.Sync()); err != nil {
			return err
		}
		rows = 0
	}
	return nil
}

// Collect returns free memory to the system, as the real server does when idle. Otherwise the baseline would be too high.
func (*Bare) Collect(_ bool, _ *bool) error {
	debug.FreeOSMemory()
	return nil
}

// measureBaseline measures a bare server with as many clients as the fleet has machines.
func (f *fleet) measureBaseline(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	peer, err := startChild(0)
	if err != nil {
		return err
	}
	defer peer.kill()
	if err := errors.Join(peer.Call("Bare.Listen", f.server.adminConfig(), nil), peer.Call("Bare.Collect", true, nil)); err != nil {
		return err
	}
	empty := peer.memoryKiB("RssAnon")
	config, log := bareTLS(f.server.admin), filepath.Join(f.serverDir, "bare.log")
	if err := forEach(ctx, f.slots(), func(context.Context, slot) error { return connectBare(ctx, config) }); err != nil {
		return err
	}
	// The first broadcast also grows stacks and buffers.
	if err := errors.Join(peer.Call("Bare.Broadcast", log, nil), peer.Call("Bare.Collect", true, nil)); err != nil {
		return err
	}
	b := &f.baseline
	b.clientKiB = (peer.memoryKiB("RssAnon") - empty) / float64(f.size)
	var costs, times []time.Duration
	for range broadcasts {
		before, began := peer.cpu(), time.Now()
		if err := peer.Call("Bare.Broadcast", log, nil); err != nil {
			return err
		}
		costs, times = append(costs, peer.cpu()-before), append(times, time.Since(began))
	}
	slices.Sort(costs)
	slices.Sort(times)
	b.broadcastCPU, b.broadcast = costs[broadcasts/2], times[broadcasts/2]
	before, began := peer.cpu(), time.Now()
	if err := forEach(ctx, f.slots(), func(ctx context.Context, _ slot) error { return handshake(ctx, config) }); err != nil {
		return err
	}
	b.handshakes = time.Since(began)
	f.print("bare_handshakes_time", b.handshakes.Seconds(), "s", noGoal)
	f.print("bare_handshakes_server_cpu", (peer.cpu() - before).Seconds(), "s", noGoal)
	f.print("bare_broadcast_and_write_time", b.broadcast.Seconds(), "s", noGoal)
	f.print("bare_broadcast_and_write_server_cpu", b.broadcastCPU.Seconds(), "s", noGoal)
	f.print("bare_memory_per_client", b.clientKiB, "KiB", noGoal)
	return nil
}

// bareTLS is the configuration of both ends. The borrowed certificate is not a server's, so each verifies only the other's chain.
func bareTLS(admin client.Config) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(admin.CA)
	return &tls.Config{
		Certificates: []tls.Certificate{*admin.Certificate}, NextProtos: []string{"h2"}, SessionTicketsDisabled: true,
		ClientAuth: tls.RequireAnyClientCert, InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
			for _, c := range s.PeerCertificates[1:] {
				options.Intermediates.AddCert(c)
			}
			_, err := s.PeerCertificates[0].Verify(options)
			return err
		},
	}
}

// handshake waits for the server's first byte, because in TLS 1.3 the client finishes before the server has verified it.
func handshake(ctx context.Context, config *tls.Config) error {
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", bareAddress)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Read(make([]byte, 1))
	return err
}

// connectBare starts a client that answers every message until ctx ends.
func connectBare(ctx context.Context, config *tls.Config) error {
	secured := grpc.WithTransportCredentials(credentials.NewTLS(config))
	conn, err := grpc.NewClient("passthrough:///"+bareAddress, secured, grpc.WithNoProxy())
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/bare/Stream")
	if err != nil {
		return err
	}
	if _, err := stream.Header(); err != nil {
		return err
	}
	go func() {
		for stream.RecvMsg(&wrapperspb.BytesValue{}) == nil {
			_ = stream.SendMsg(&wrapperspb.BytesValue{}) // RecvMsg notices a failure.
		}
	}()
	return nil
}
