package plugin

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"
	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/remote"
)

// Config is what a server tells a plugin about its Provider object.
type Config struct {
	// ClusterID marks the cluster's resources, and Name is the name of the Provider object.
	ClusterID, Name string
	// Settings are spec.plugin.settings. Whoever can read the object sees them, so credentials belong in the server's environment,
	// which the plugin inherits.
	Settings map[string]string
	// CallsPerSecond is the user's limit for calls to the cloud, or 0.
	CallsPerSecond float64
	// CacheDir is for data that can be made again. It may not exist yet, and all processes of this plugin on a server share it.
	CacheDir string
	// Logger writes to the server's log, as standard error does.
	Logger *slog.Logger
}

// stuckAfter is how long a call may go on after its context has ended.
const stuckAfter = time.Minute

// Serve is the body of a plugin's main function. It calls open once, and serves that provider until the server ends the process. open
// must not call the cloud, and returns provider.Invalid for wrong settings. The provider may also implement provider.DiskKeeper,
// provider.FirewallGroups, provider.Imager, provider.Balancer, provider.Starter, provider.Identified and provider.Checker.
//
// If a call has not returned a minute after its context ended, the process exits, and the server starts a new one.
func Serve(open func(Config) (provider.Provider, error)) { serve(open, stuckAfter) }

func serve(open func(Config) (provider.Provider, error), stuckTimeout time.Duration) {
	o := &opener{open: open, log: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{ReplaceAttr: withoutTime}))}
	goplugin.Serve(&goplugin.ServeConfig{
		HandshakeConfig: handshake,
		Logger:          hclog.New(&hclog.LoggerOptions{Level: hclog.Warn, Output: os.Stderr, DisableTime: true}),
		Plugins: goplugin.PluginSet{bindingName: binding{register: func(s *grpc.Server) {
			memberv1.RegisterPluginServiceServer(s, o)
			memberv1.RegisterProviderServiceServer(s, remote.NewServer(&o.opened))
		}}},
		GRPCServer: func(options []grpc.ServerOption) *grpc.Server {
			w := watchdog{stuckTimeout, o.log}
			return grpc.NewServer(append(options, grpc.UnaryInterceptor(w.unary), grpc.StreamInterceptor(w.stream))...)
		},
	})
}

// withoutTime drops the timestamp from log records, because the server's log adds its own.
func withoutTime(groups []string, a slog.Attr) slog.Attr {
	if len(groups) == 0 && a.Key == slog.TimeKey {
		return slog.Attr{}
	}
	return a
}

// opener implements PluginService, with which the server creates the provider and learns its capabilities.
type opener struct {
	memberv1.UnimplementedPluginServiceServer
	open   func(Config) (provider.Provider, error)
	log    *slog.Logger
	opened provider.Registry
}

func (o *opener) Open(_ context.Context, r *memberv1.OpenRequest) (*memberv1.OpenResponse, error) {
	name, spec := r.GetProvider().GetMetadata().GetName(), r.GetProvider().GetSpec()
	p, err := o.open(Config{
		ClusterID: r.GetClusterId(), Name: name, Settings: spec.GetPlugin().GetSettings(), CallsPerSecond: spec.GetCallsPerSecond(),
		CacheDir: r.GetCacheDir(), Logger: o.log,
	})
	if err != nil {
		return nil, provider.Errorf(provider.KindOf(err), "%w", err)
	}
	o.opened.Set(name, p)
	c := p.Capabilities()
	_, groups := p.(provider.FirewallGroups)
	_, disks := p.(provider.DiskKeeper)
	_, images := p.(provider.Imager)
	_, starts := p.(provider.Starter)
	return &memberv1.OpenResponse{
		SettleWindow: durationpb.New(c.SettleWindow), UserDataLimit: uint32(c.UserDataLimit), ManagedAddresses: c.ManagedAddresses,
		ListPage: uint32(c.ListPage), CallsPerHour: uint32(c.CallsPerHour), FirewallGroups: groups, KeptDisks: disks,
		Images: images, Start: starts && c.Start,
	}, nil
}

// watchdog ends a process whose provider is stuck. The server cannot see that, because gRPC still answers its health checks.
type watchdog struct {
	timeout time.Duration
	log     *slog.Logger
}

func (w watchdog) unary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	defer w.watch(ctx, info.FullMethod)()
	return handle(ctx, request)
}

func (w watchdog) stream(service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	defer w.watch(stream.Context(), info.FullMethod)()
	return handle(service, stream)
}

// watch exits the process unless returned is called within the timeout after ctx ends.
func (w watchdog) watch(ctx context.Context, method string) (returned func()) {
	done := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		select {
		case <-done:
		case <-time.After(w.timeout):
			w.log.Error("a call is stuck", "method", method)
			os.Exit(1)
		}
	})
	return func() {
		stop()
		close(done)
	}
}
