package differences

import (
	"strings"
	"unicode"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

func kernelOf(m *provisionrv1.Machine) string { return m.GetStatus().GetFacts().GetKernel() }

// kernelOrigin returns a machine's provider and kernel flavour, which is the release without its numbers. An upgrade brings machines
// with the same origin to the same kernel. For example, 6.1.0-9-cloud-amd64 at the provider east gives "east cloud-amd".
func kernelOrigin(m *provisionrv1.Machine) string {
	flavour := strings.FieldsFunc(kernelOf(m), func(r rune) bool { return !unicode.IsLetter(r) })
	return m.GetSpec().GetProvider() + " " + strings.Join(flavour, "-")
}

// kernelDifferences returns one difference if the machines run different kernels, and otherwise nil. If an upgrade could align some of
// them, it suggests the command for that. Otherwise it is marked as expected.
func kernelDifferences(snapshot *state.Snapshot, pool string, machines []*provisionrv1.Machine) []*provisionrv1.VersionDifference {
	if len(groupBy(machines, kernelOf)) < 2 {
		return nil
	}
	var all, avoidable []string
	for _, group := range groupBy(machines, kernelOrigin) {
		provider, kernelCount := group[0].GetSpec().GetProvider(), len(groupBy(group, kernelOf))
		line := "provider " + provider + ": " + describeVersions(group, kernelOf)
		if kernelCount > 0 {
			all = append(all, line)
		}
		if kernelCount > 1 && !spec.Traits(snapshot.Provider(provider)).GetSharedKernel() {
			avoidable = append(avoidable, line)
		}
	}
	d := &provisionrv1.VersionDifference{Subject: "kernel", Summary: "The machines of pool " + pool + " run different kernels"}
	if len(avoidable) > 0 {
		d.Details, d.Command = truncateList(avoidable, maxDetails), workflowCommand("level-kernels", pool)
	} else {
		d.Summary += ", which come with their providers' images or hosts"
		d.Details, d.Expected = truncateList(all, maxDetails), true
	}
	return []*provisionrv1.VersionDifference{d}
}
