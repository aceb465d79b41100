package session

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/provisionr/provisionr/internal/errs"
)

// gRPC's own "unknown method" and "unknown service" errors mean that the server is older than the CLI, so Explain suggests an upgrade.
// Another error with the code Unimplemented, such as a machine without a console, must not get that hint.
func TestUnknownMethodHintsAtUpgrading(t *testing.T) {
	for message, want := range map[string]bool{"unknown method GetUpdates for service S": true, "unknown service S": true, "it has no console": false} {
		hint := errs.HintOf(new(Client).Explain(status.Error(codes.Unimplemented, message)))
		if strings.Contains(hint, "upgrade") != want {
			t.Errorf("%s: hint = %q, want it to mention an upgrade: %v", message, hint, want)
		}
	}
}

// A server passes on gRPC's words when it cannot reach another server. The user's own connection is fine then.
func TestServersFailureToConnectIsNotTheUsers(t *testing.T) {
	const message = `server s3 does not answer: connection error: desc = "transport: connection refused"`
	if err := new(Client).Explain(status.Error(codes.Unavailable, message)); err.Error() != message || errs.HintOf(err) != "" {
		t.Errorf("got %q with the hint %q, want the server's message", err, errs.HintOf(err))
	}
}
