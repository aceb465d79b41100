package vsphere

import (
	"crypto/tls"
	"errors"
	"fmt"
	"strings"

	"github.com/vmware/govmomi/vim25/types"

	"github.com/provisionr/provisionr/server/provider"
)

func invalid(format string, args ...any) error {
	return provider.Errorf(provider.Invalid, "vsphere: "+format, args...)
}

func unknown(format string, args ...any) error {
	return provider.Errorf(provider.Unknown, "vsphere: "+format, args...)
}

// faultError is an error that carries a vSphere API fault. govmomi's errors implement it.
type faultError interface {
	error
	Fault() types.BaseMethodFault
}

// reportedFault is a faultError for a fault that vCenter reports in a task's result or on a property.
type reportedFault struct{ fault types.LocalizedMethodFault }

func (r reportedFault) Fault() types.BaseMethodFault { return r.fault.Fault }

func (r reportedFault) Error() string {
	if r.fault.LocalizedMessage != "" {
		return r.fault.LocalizedMessage
	}
	return strings.TrimPrefix(fmt.Sprintf("%T", r.fault.Fault), "*types.")
}

func faultOf(err error) types.BaseMethodFault {
	if f, ok := errors.AsType[faultError](err); ok {
		return f.Fault()
	}
	return nil
}

// hasFault reports whether err has a fault of a type, or of a family such as types.BaseInvalidState.
func hasFault[T any](err error) bool {
	_, ok := faultOf(err).(T)
	return ok
}

// classify converts the error of an API call to a provider.Error, and returns nil for nil. what is the action that failed, such as
// "power on web-1".
func classify(err error, what string) error {
	if err == nil {
		return nil
	}
	kind, hint := provider.KindOf(err), ""
	switch f := faultOf(err).(type) {
	case *types.NotAuthenticated, *types.GenericVmConfigFault:
		// These faults would match the families below, but may be transient.
	case types.BaseNoPermission:
		kind, hint = provider.Unauthorized, "; `provisionr provider check` names the missing privileges"
		if privilege := f.GetNoPermission().PrivilegeId; privilege != "" {
			hint = " (" + privilege + ")" + hint
		}
	case *types.NoDiskSpace, *types.InsufficientStorageSpace:
		kind, hint = provider.QuotaExceeded, "; free space on the datastore"
	case types.BaseInsufficientResourcesFault, types.BaseNoCompatibleHost, *types.NoActiveHostInCluster:
		kind = provider.NoCapacity
	case *types.FileLocked:
		kind = provider.Held
	case types.BaseInvalidArgument, types.BaseVmConfigFault, types.BaseNotSupported:
		kind = provider.Invalid
	}
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		kind, hint = provider.Unauthorized, "; set vcenter.ca to its root certificate, and vcenter.url to a name in its certificate"
	}
	text := strings.TrimSuffix(strings.Join(strings.Fields(err.Error()), " "), ".")
	return &provider.Error{Kind: kind, Message: "vsphere: cannot " + what + ": " + text + hint, After: provider.AfterOf(err), Err: err}
}

// isRace reports whether a step failed because somebody else has changed the virtual machine since it was read.
func isRace(err error) bool {
	switch faultOf(err).(type) {
	case *types.DuplicateName, *types.ConcurrentAccess, *types.FileAlreadyExists, *types.ManagedObjectNotFound,
		types.BaseTaskInProgress, types.BaseInvalidState:
		return true
	}
	return false
}
