package findings

import (
	"slices"
	"time"

	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/internal/pki/expiry"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// ExpiringAuthorities returns a warning for each endpoint of a provider whose trusted certificates expire soon or have expired.
func ExpiringAuthorities(p *provisionrv1.Provider, now time.Time) []string {
	var warnings []string
	// Range fails only if the function does.
	_ = protorange.Range(p.GetSpec().ProtoReflect(), func(path protopath.Values) error {
		last := path.Index(-1)
		if m, ok := last.Value.Interface().(protoreflect.Message); ok {
			endpoint, _ := m.Interface().(*provisionrv1.Endpoint)
			if d := expiry.OfCertificates([]byte(endpoint.GetCa())); d.Due(now) {
				field := "spec" + path.Path[1:].String() + ".ca"
				warnings = append(warnings, expiry.Line(field, d.Describe(now), "add its successor and apply the provider"))
			}
		}
		return nil
	})
	slices.Sort(warnings)
	return warnings
}
