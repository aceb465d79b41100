package api

import (
	"bytes"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestProfilesAreBoundedAndForAdmins(t *testing.T) {
	c := newCluster(t)
	for _, test := range []struct {
		role     provisionrv1.Role
		kind     string
		duration time.Duration
		want     errs.Kind
	}{
		{admin, "cpu", time.Millisecond, ""},
		{admin, "heap", time.Millisecond, ""},
		{admin, "allocs", time.Millisecond, ""},
		{admin, "goroutine", time.Millisecond, ""},
		{admin, "cpu", time.Hour, errs.Invalid},
		{admin, "trace", time.Millisecond, errs.Invalid},
		{operator, "heap", time.Millisecond, errs.Denied},
	} {
		request := &provisionrv1.CaptureProfileRequest{Kind: test.kind, Duration: durationpb.New(test.duration)}
		stream, err := provisionrv1.NewClusterServiceClient(c.dialAs(test.role)).CaptureProfile(t.Context(), request)
		c.must(err)
		chunk, err := stream.Recv()
		ok := errs.KindOf(errs.FromRPC(err)) == test.want
		if test.want == "" {
			gzipMagic := []byte{0x1f, 0x8b}
			ok = bytes.HasPrefix(chunk.GetData(), gzipMagic)
		}
		if !ok {
			t.Errorf("%v asks for %v: got %d bytes and error %v, want %q", test.role, request, len(chunk.GetData()), err, test.want)
		}
	}
}
