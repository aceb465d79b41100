package spec

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// FitContainers returns objects with spec.skipInContainers applied: if a pool has it and uses only container providers, the settings
// that containers do not support are removed. It does not modify its argument. known looks up an existing provider.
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
	for _, s := range assumptionFields("spec", spec.ProtoReflect()) {
		if s.Skippable {
			s.parent.Clear(s.field)
		}
	}
	return spec
}
