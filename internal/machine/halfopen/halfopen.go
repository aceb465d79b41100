// Package halfopen finds out whether a TCP port accepts connections without the service noticing.
//
// A service that sees a client come and go may log it, start a process for it, or ban its address. So the last packet of the handshake is
// held back, and a reset is sent instead, as HAProxy's checks do. The other kernel then never hands the connection to the service.
package halfopen

import (
	"context"
	"net"
)

// Dial connects like [net.Dialer.DialContext]. The service notices nothing if the caller closes the connection at once and writes nothing:
// Linux holds the packet back for up to 200 ms. Other systems complete the handshake.
func Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return (&net.Dialer{Control: holdHandshake, KeepAlive: -1}).DialContext(ctx, network, address)
}
