package main

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/provisionr/provisionr/server/session"
)

const (
	bareAddress = "127.0.0.1:7000"
	broadcasts  = 5
)

// Bare is a gRPC server with the transport of the agents' port, and nothing behind it.
type Bare struct {
	acknowledged sync.WaitGroup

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
	config := &tls.Config{Certificates: []tls.Certificate{*admin.Certificate}, ClientAuth: tls.RequireAnyClientCert}
	server := grpc.NewServer(append(session.ServerOptions(session.TransportConfig{TLS: config}), grpc.UnknownServiceHandler(b.serve))...)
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
		b.acknowledged.Done()
	}
	return err
}

// Broadcast sends each client as many bytes as the managed file has, and waits for all answers.
func (b *Bare) Broadcast(_ bool, _ *bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.acknowledged.Add(len(b.streams))
	for _, due := range b.streams {
		due <- struct{}{}
	}
	b.acknowledged.Wait()
	return nil
}

// Collect returns the garbage to the system, as the real server does when it is quiet. Garbage would flatter that one.
func (*Bare) Collect(_ bool, _ *bool) error {
	debug.FreeOSMemory()
	return nil
}

// bare measures a bare server with as many clients as the fleet has machines.
func (f *fleet) bare(ctx context.Context) error {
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
	empty := peer.kib("RssAnon")
	var clients errgroup.Group
	clients.SetLimit(parallel)
	for range f.size {
		clients.Go(func() error { return connectBare(ctx, f.server.admin.Certificate) })
	}
	if err := clients.Wait(); err != nil {
		return err
	}
	// The first broadcast also grows stacks and buffers.
	if err := errors.Join(peer.Call("Bare.Broadcast", true, nil), peer.Call("Bare.Collect", true, nil)); err != nil {
		return err
	}
	each := (peer.kib("RssAnon") - empty) / float64(f.size)
	var costs []time.Duration
	for range broadcasts {
		before := peer.cpu()
		if err := peer.Call("Bare.Broadcast", true, nil); err != nil {
			return err
		}
		costs = append(costs, peer.cpu()-before)
	}
	slices.Sort(costs)
	f.bareCPU, f.bareKiB = costs[broadcasts/2], each
	f.print("bare_broadcast_cpu_per_client", milliseconds(f.bareCPU)/float64(f.size), "ms", noGoal)
	f.print("bare_memory_per_client", f.bareKiB, "KiB", noGoal)
	return nil
}

// connectBare starts a client that answers every message until ctx ends.
func connectBare(ctx context.Context, certificate *tls.Certificate) error {
	// The borrowed certificate is not a server's, and nothing else can listen in this network namespace.
	config := &tls.Config{Certificates: []tls.Certificate{*certificate}, InsecureSkipVerify: true}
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
