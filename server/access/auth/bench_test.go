package auth

import (
	"context"
	"io"
	"log/slog"
	"math"
	"testing"
	"time"

	"google.golang.org/grpc"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/audit"
)

// BenchmarkWrite measures what a write costs for authentication, rate limit, authorisation, log line and audit record. Run it
// with -benchtime 100000x to stay within the caller's audit quota.
func BenchmarkWrite(b *testing.B) {
	d, r, _ := newDoor(b)
	d.config.Logger = slog.New(slog.NewTextHandler(io.Discard, nil))
	trail := audit.New(b.TempDir(), "s1", 1, d.config.Logger)
	defer trail.Close()
	d.config.Audit, d.callers = trail.Append, newLimiter(math.MaxInt32)
	r.addUser("ann", operator)
	token, req := r.addToken("t", "ann", provisionrv1.Role_ROLE_UNSPECIFIED, time.Hour), &provisionrv1.ScalePoolRequest{Name: "web"}
	info := &grpc.UnaryServerInfo{FullMethod: provisionrv1.PoolService_ScalePool_FullMethodName}
	for b.Loop() {
		s, err := d.AuthenticateToken(token, "127.0.0.1:1")
		if err == nil {
			_, err = d.Unary(NewContext(b.Context(), s), req, info, func(context.Context, any) (any, error) { return nil, nil })
		}
		if err != nil {
			b.Fatal(err)
		}
	}
}
