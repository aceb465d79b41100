package auth

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A request to a public method may have maxPublic bytes, which must arrive within publicTimeout.
const (
	maxPublic     = 64 << 10
	publicTimeout = time.Minute
)

// Handler lets authenticated requests through to next, with their session in the context. Public gRPC methods pass
// without one. Everything else is answered here, before its body is read.
func (d *Door) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, err := r.Context(), error(nil)
		if IsGRPC(r) && slices.Contains(d.config.Public, r.URL.Path) {
			r.Body = http.MaxBytesReader(w, r.Body, maxPublic)
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(publicTimeout)) // HTTP/2 always supports it.
			if err = d.LimitAnonymous(r.RemoteAddr); err != nil {
				d.recordRejection(r, err)
			}
		} else {
			ctx, err = d.Admit(r)
		}
		if errs.Is(err, errs.Exhausted) {
			w.Header().Set("Retry-After", "1")
		}
		switch {
		case err == nil:
			next.ServeHTTP(w, r.WithContext(ctx))
		case IsGRPC(r):
			writeGRPCError(w, err)
		default:
			WriteError(w, err)
		}
	})
}

// Admit authenticates a request and returns its context with the session added. A failure is counted, logged and audited.
func (d *Door) Admit(r *http.Request) (context.Context, error) {
	session, err := d.Authenticate(r)
	if err != nil {
		d.recordRejection(r, err)
	}
	return NewContext(r.Context(), session), err
}

// recordRejection counts, logs and audits a rejected request. Requests over a rate limit are only counted, which limits the cost of a
// flood.
func (d *Door) recordRejection(r *http.Request, err error) {
	kind := errs.KindOf(err)
	if d.config.Rejected(kind); kind == errs.Exhausted {
		return
	}
	const maxFieldBytes = 128 // Bytes that an unauthenticated caller can put into a field.
	d.config.Logger.LogAttrs(r.Context(), slog.LevelWarn, "caller refused", slog.String("remote", r.RemoteAddr),
		slog.String("http_method", r.Method), slog.String("path", text.Head(r.URL.Path, maxFieldBytes)),
		slog.String("outcome", string(kind)), slog.String("error", err.Error()))
	d.config.Audit(&provisionrv1.AuditRecord{
		Remote: r.RemoteAddr, Method: text.Head(r.URL.EscapedPath(), maxFieldBytes), Target: text.Head(err.Error(), maxFieldBytes), Outcome: string(kind),
	})
}

// IsGRPC reports whether a request is a gRPC call.
func IsGRPC(r *http.Request) bool {
	return r.ProtoMajor == 2 && r.Method == http.MethodPost && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc")
}

// ProblemJSON is the media type of a [Body].
const ProblemJSON = "application/problem+json"

// Body is the REST response to a failed call, in the format of problem details (RFC 9457).
type Body struct {
	Type   string    `json:"type"`
	Title  string    `json:"title"`
	Status int       `json:"status"`
	Detail string    `json:"detail"`
	Kind   errs.Kind `json:"kind"`
	Hint   string    `json:"hint,omitempty"`
}

// BodyOf describes an error for REST. It hides the text of an error that has no kind.
func BodyOf(err error) Body {
	kind := errs.KindOf(err)
	status := kind.HTTPStatus()
	b := Body{
		Type: "/docs#problem-" + string(kind), Title: http.StatusText(status), Status: status, Detail: err.Error(), Kind: kind, Hint: errs.HintOf(err),
	}
	if _, own := errors.AsType[*errs.Error](err); !own && kind == errs.Internal {
		b.Detail = "internal error"
	}
	return b
}

// WriteError answers a REST request that failed.
func WriteError(w http.ResponseWriter, err error) { BodyOf(err).Write(w) }

// Write sends b as the response.
func (b Body) Write(w http.ResponseWriter) {
	if b.Status == http.StatusUnauthorized {
		// Basic would make the browser show its own dialog instead of the console's form.
		w.Header().Set("WWW-Authenticate", `Bearer realm="provisionr"`)
	}
	w.Header().Set("Content-Type", ProblemJSON)
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(b.Status)
	// The status is sent already: a failure to write the rest means that the client is gone.
	_ = json.NewEncoder(w).Encode(b)
}

// writeGRPCError answers a gRPC call that failed before it began: a response of trailers only
// (gRPC over HTTP/2, section Responses).
func writeGRPCError(w http.ResponseWriter, err error) {
	s := status.Convert(err)
	h := w.Header()
	h.Set("Content-Type", "application/grpc")
	h.Set("Grpc-Status", fmt.Sprintf("%d", s.Code()))
	h.Set("Grpc-Message", percentEncode(s.Message()))
	if details, err := proto.Marshal(s.Proto()); err == nil && len(s.Proto().GetDetails()) > 0 {
		h.Set("Grpc-Status-Details-Bin", base64.RawStdEncoding.EncodeToString(details))
	}
	w.WriteHeader(http.StatusOK)
}

// percentEncode keeps printable ASCII except the percent sign (gRPC over HTTP/2, section Responses).
func percentEncode(s string) string {
	var b strings.Builder
	for _, c := range []byte(s) {
		if c >= ' ' && c <= '~' && c != '%' {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "%%%02X", c)
		}
	}
	return b.String()
}
