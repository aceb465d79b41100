package spec

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// FitContainers applies skipInContainers to the pools among objects, without changing its argument. The function known looks up a
// provider that exists already.
func FitContainers(objects []*provisionrv1.Object, known func(name string) *provisionrv1.Provider) []*provisionrv1.Object {
	ownKernel := func(name string) bool {
		provider := known(name)
		if j := slices.IndexFunc(objects, func(o *provisionrv1.Object) bool { return o.GetProvider() != nil && Name(o) == name }); j >= 0 {
			provider = objects[j].GetProvider()
		}
		return !Traits(provider).GetSharedKernel()
	}
	fitted := slices.Clone(objects)
	for i, o := range objects {
		if spec := o.GetPool().GetSpec(); spec.GetSkipInContainers() && !slices.ContainsFunc(Providers(spec), ownKernel) {
			fitted[i] = proto.CloneOf(o)
			fitted[i].GetPool().Spec = forContainers(spec)
		}
	}
	return fitted
}

// forContainers returns a copy of a spec without the settings that need a kernel or disks of the machine's own.
func forContainers(spec *provisionrv1.PoolSpec) *provisionrv1.PoolSpec {
	spec = proto.CloneOf(spec)
	maps.DeleteFunc(spec.Sysctl, func(name, _ string) bool { return !strings.HasPrefix(sysctlPath(name), "net/") })
	for _, s := range givenFields("spec", spec.ProtoReflect()) {
		if s.Skippable {
			s.parent.Clear(s.field)
		}
	}
	return spec
}
