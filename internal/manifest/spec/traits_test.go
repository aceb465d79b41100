package spec

import (
	"regexp"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Each kind of provider must declare consistent traits (the features that it supports) in its proto options. It must also mark, with
// (setting).locates, the fields that determine where its machines are.
func TestEveryKindDescribesItself(t *testing.T) {
	kinds := new(provisionrv1.ProviderSpec).ProtoReflect().Descriptor().Oneofs().ByName("type").Fields()
	for i := range kinds.Len() {
		p := &provisionrv1.Provider{Spec: &provisionrv1.ProviderSpec{}}
		p.Spec.ProtoReflect().Mutable(kinds.Get(i))
		t.Run(ProviderKind(p), func(t *testing.T) {
			traits := Traits(p)
			if traits.GetNetworks() == provisionrv1.ProviderTraits_NETWORKS_UNSPECIFIED {
				t.Fatal("the message lacks the option (traits), or that lacks networks")
			}
			if OnHost(p) && !Bound(p) {
				t.Error("it runs on a host, but has no field owner")
			}
			if _, err := regexp.Compile(traits.GetRegions()); err != nil {
				t.Error(err)
			}
			if _, f := setting(p, traits.GetEndpoint()); traits.GetEndpoint() != "" && (f == nil || f.Message().Name() != "Endpoint") {
				t.Errorf("%s is not one of its endpoints", traits.GetEndpoint())
			}
			wantFields(t, new(provisionrv1.Image).ProtoReflect().Descriptor(), traits.GetImages())
			wantFields(t, new(provisionrv1.Placement).ProtoReflect().Descriptor(), traits.GetPlacement())

			located := traits.GetNetworks() == provisionrv1.ProviderTraits_NETWORKS_ADOPTED
			for f := range Settings(p) {
				locates := SettingOf(f).GetLocates()
				if !locates && (f.Name() == ownerField || f.Name() == regionField) {
					t.Errorf("%s lacks (setting).locates", f.Name())
				}
				located = located || locates
			}
			if !located {
				t.Error("no field has (setting).locates")
			}
		})
	}
}

func wantFields(t *testing.T, m protoreflect.MessageDescriptor, names []string) {
	t.Helper()
	for _, name := range names {
		if m.Fields().ByJSONName(name) == nil {
			t.Errorf("%s has no field %s", m.Name(), name)
		}
	}
}
