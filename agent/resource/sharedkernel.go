package resource

import (
	"context"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/internal/errs"
)

// NeedsOwnKernel returns a placeholder resource that always fails with errs.Unsupported. It replaces a kernel-wide setting in a
// container, where the setting would affect the host and its other containers. field names the manifest's field, such as
// sysctl.vm.swappiness.
func NeedsOwnKernel(name, field string) converge.Resource { return unsupported{name, field} }

type unsupported struct{ name, field string }

// Name implements converge.Resource.
func (r unsupported) Name() string { return r.name }

// Traits implements converge.Resource.
func (unsupported) Traits() converge.Traits { return converge.Traits{} }

// Check implements converge.Resource.
func (r unsupported) Check(context.Context) (converge.Change, error) {
	return converge.Change{}, SharedKernelError(r.field)
}

// Apply implements converge.Resource.
func (r unsupported) Apply(context.Context) error { return SharedKernelError(r.field) }

// SharedKernelError returns the error for a field that containers do not support.
func SharedKernelError(field string) error {
	return errs.New(errs.Unsupported, "cannot manage %s: the machine is a container and shares the kernel of its host", field).
		WithHint("use provider qemu, or remove %s from the manifest", field)
}
