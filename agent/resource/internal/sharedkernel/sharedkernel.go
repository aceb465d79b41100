// Package sharedkernel rejects kernel-wide settings in containers, where they would affect the host and its other containers.
package sharedkernel

import (
	"context"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/internal/errs"
)

// Of reports whether the machine shares its kernel with others.
func Of(s *desired.State) bool { return s.Machine.GetSharedKernel() }

// Refused returns a resource that always fails with errs.Unsupported. Field is the manifest's, such as sysctl.vm.swappiness.
func Refused(name, field string) converge.Resource { return refused{name, field} }

type refused struct{ name, field string }

// Name implements converge.Resource.
func (r refused) Name() string { return r.name }

// Check implements converge.Resource.
func (r refused) Check(context.Context) (converge.Diff, error) {
	return converge.Diff{}, Error(r.field)
}

// Apply implements converge.Resource.
func (r refused) Apply(context.Context) error { return Error(r.field) }

// Error returns the error for a field that containers do not support.
func Error(field string) error {
	return errs.New(errs.Unsupported, "cannot manage %s: the machine is a container and shares the kernel of its host", field).
		WithHint("use provider qemu, or remove %s from the manifest", field)
}
