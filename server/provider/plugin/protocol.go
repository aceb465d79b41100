package plugin

import (
	"context"

	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"
)

// Version of the protocol. A server starts only plugins of its own version. New methods and fields do not raise it, so a plugin
// that was built for one release works with the next.
const Version = 1

// handshake tells a plugin that a server started it. The cookie is no secret.
var handshake = goplugin.HandshakeConfig{ProtocolVersion: Version, MagicCookieKey: "PROVISIONR_PLUGIN", MagicCookieValue: "provider"}

// bindingName is the only entry in go-plugin's set of plugins.
const bindingName = "provider"

// binding implements go-plugin's GRPCPlugin. In the plugin it registers the gRPC services, and in the server it returns the connection.
type binding struct {
	goplugin.NetRPCUnsupportedPlugin
	register func(*grpc.Server)
}

func (b binding) GRPCServer(_ *goplugin.GRPCBroker, s *grpc.Server) error {
	b.register(s)
	return nil
}

func (binding) GRPCClient(running context.Context, _ *goplugin.GRPCBroker, conn *grpc.ClientConn) (any, error) {
	return connection{conn, running.Done()}, nil
}

// connection is the server's connection to a plugin process.
type connection struct {
	conn *grpc.ClientConn
	// exited is closed once the process has been waited for.
	exited <-chan struct{}
}
