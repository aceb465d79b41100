package session

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/provisionr/provisionr/internal/errs"
)

func TestUnknownMethodHintsAtUpgrading(t *testing.T) {
	for message, want := range map[string]bool{"unknown method GetUpdates for service S": true, "unknown service S": true, "it has no console": false} {
		hint := errs.HintOf(new(Client).Explain(status.Error(codes.Unimplemented, message)))
		if strings.Contains(hint, "upgrade") != want {
			t.Errorf("%s: hint = %q, want it to mention an upgrade: %v", message, hint, want)
		}
	}
}
