//go:build linux && !noserver && !noclouds

package main

import (
	"slices"
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Every type of provider that a manifest can name (the "type" oneof of ProviderSpec) must have a constructor in this build. Some types,
// such as qemu, run their machines on the host of one server, their owner. These types must also declare the HostBound capability.
func TestEveryKindIsBuilt(t *testing.T) {
	all := kinds()
	fields := new(provisionrv1.ProviderSpec).ProtoReflect().Descriptor().Oneofs().ByName("type").Fields()
	for i := range fields.Len() {
		p := &provisionrv1.Provider{Spec: &provisionrv1.ProviderSpec{}}
		p.Spec.ProtoReflect().Mutable(fields.Get(i))
		name := spec.ProviderKind(p)
		at := slices.IndexFunc(all, func(k provider.Kind) bool { return k.Name == name })
		switch {
		case at < 0 || all[at].New == nil:
			t.Errorf("kinds has no constructor for %s", name)
		case spec.Bound(p) && (all[at].Capabilities == nil || !all[at].Capabilities(p).HostBound):
			t.Errorf("%s has an owner, but no capabilities that are HostBound", name)
		}
	}
}
