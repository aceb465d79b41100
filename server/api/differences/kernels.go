package differences

import (
	"strings"
	"unicode"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

func kernelOf(m *provisionrv1.Machine) string { return m.GetStatus().GetFacts().GetKernel() }

// kernelOrigin is equal for machines that an upgrade brings to the same kernel: they have one provider, and their kernels' releases
// differ only in numbers.
func kernelOrigin(m *provisionrv1.Machine) string {
	flavour := strings.FieldsFunc(kernelOf(m), func(r rune) bool { return !unicode.IsLetter(r) })
	return m.GetSpec().GetProvider() + " " + strings.Join(flavour, "-")
}

// inKernels returns at most one difference.
func inKernels(snapshot *state.Snapshot, pool string, machines []*provisionrv1.Machine) []*provisionrv1.VersionDifference {
	if len(groupBy(machines, kernelOf)) < 2 {
		return nil
	}
	var all, avoidable []string
	for _, group := range groupBy(machines, kernelOrigin) {
		provider, kernels := group[0].GetSpec().GetProvider(), len(groupBy(group, kernelOf))
		line := "provider " + provider + ": " + whoHas(group, kernelOf)
		if kernels > 0 {
			all = append(all, line)
		}
		if kernels > 1 && !spec.Traits(snapshot.Provider(provider)).GetSharedKernel() {
			avoidable = append(avoidable, line)
		}
	}
	d := &provisionrv1.VersionDifference{Subject: "kernel", Summary: "The machines of pool " + pool + " run different kernels"}
	if len(avoidable) > 0 {
		d.Details, d.Command = shortened(avoidable, maxDetails), workflowCommand("level-kernels", pool)
	} else {
		d.Summary += ", which come with their providers' images or hosts"
		d.Details, d.Expected = shortened(all, maxDetails), true
	}
	return []*provisionrv1.VersionDifference{d}
}
