package resource

import (
	"context"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/internal/errs"
)

// NeedsOwnKernel stands in for a kernel-wide setting in a container, where it would affect the host and its other containers. It always
// fails with errs.Unsupported. Field is the manifest's, such as sysctl.vm.swappiness.
func NeedsOwnKernel(name, field string) converge.Resource { return refused{name, field} }

type refused struct{ name, field string }

// Name implements converge.Resource.
func (r refused) Name() string { return r.name }

// Check implements converge.Resource.
func (r refused) Check(context.Context) (converge.Diff, error) {
	return converge.Diff{}, SharedKernelError(r.field)
}

// Apply implements converge.Resource.
func (r refused) Apply(context.Context) error { return SharedKernelError(r.field) }

// SharedKernelError returns the error for a field that containers do not support.
func SharedKernelError(field string) error {
	return errs.New(errs.Unsupported, "cannot manage %s: the machine is a container and shares the kernel of its host", field).
		WithHint("use provider qemu, or remove %s from the manifest", field)
}
