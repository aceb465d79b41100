package main

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/plugin"
)

func main() { plugin.Serve(open) }

const (
	// userDataLimit leaves room for the other files on the cloud-init seed disk.
	userDataLimit = 256 << 10
	// maxDialling stays below the 10 unauthenticated connections that sshd accepts (sshd_config(5), MaxStartups).
	maxDialling = 4
)

// hypervisor is the provider for one storage pool of one host.
type hypervisor struct {
	plugin.Config
	endpoint endpoint
	// storage is the name of the storage pool.
	storage string
	// memoryMiB limits the total memory of all domains on the host. Zero means the host's physical memory.
	memoryMiB uint64

	limiter  *provider.Limiter
	dialling chan struct{} // a semaphore of size maxDialling
	locks    provider.Locks
	// account is the UUID that the storage pool had at the last connection.
	account atomic.Pointer[string]
}

var (
	_ provider.DiskKeeper = (*hypervisor)(nil)
	_ provider.Identified = (*hypervisor)(nil)
	_ provider.Checker    = (*hypervisor)(nil)
)

// open validates the plugin's settings and returns the provider, without connecting to the host.
func open(c plugin.Config) (provider.Provider, error) {
	known := []string{"uri", "storagePool", "memoryMib"}
	for _, key := range slices.Sorted(maps.Keys(c.Settings)) {
		if !slices.Contains(known, key) {
			return nil, invalid("there is no setting %q%s", key, provider.Suggest(key, known))
		}
	}
	p := &hypervisor{
		Config: c, storage: cmp.Or(c.Settings["storagePool"], "default"), dialling: make(chan struct{}, maxDialling),
		limiter: provider.NewLimiter(provider.Bucket{Size: 1, Rate: c.CallsPerSecond}, nil),
	}
	var err error
	if p.memoryMiB, err = strconv.ParseUint(cmp.Or(c.Settings["memoryMib"], "0"), 10, 32); err != nil {
		return nil, invalid("the setting memoryMib is not a number: give one such as \"65536\"")
	}
	p.endpoint, err = parseURI(c.Settings["uri"])
	return p, err
}

func (p *hypervisor) Capabilities() provider.Capabilities {
	// A domain may still appear after a launch has timed out, because libvirtd finishes a call even if its connection was closed.
	return provider.Capabilities{SettleWindow: time.Minute, UserDataLimit: userDataLimit, ManagedAddresses: true, Start: true}
}

// Account is the UUID of the storage pool. Unlike the URI, it differs between hosts and stays when a host is renamed.
func (p *hypervisor) Account(ctx context.Context) (string, error) {
	if p.account.Load() == nil {
		if err := p.withSession(ctx, func(*session) error { return nil }); err != nil {
			return "", err
		}
	}
	return *p.account.Load(), nil
}

func errorf(kind provider.ErrorKind, format string, args ...any) error {
	return provider.Errorf(kind, "libvirt: "+format, args...)
}

func invalid(format string, args ...any) error { return errorf(provider.Invalid, format, args...) }
