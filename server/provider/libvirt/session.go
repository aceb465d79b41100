package main

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket/dialers"
	"github.com/google/uuid"
	"libvirt.org/go/libvirtxml"

	"github.com/provisionr/provisionr/server/provider"
)

// session is a connection to libvirtd that lasts for one provider call.
type session struct {
	*hypervisor
	api  *libvirt.Libvirt
	pool libvirt.StoragePool
	// dir holds the storage pool's volumes, on the host.
	dir string
}

// withSession calls f with a new session, which is interrupted when ctx ends. It converts errors to provider errors.
func (p *hypervisor) withSession(ctx context.Context, f func(*session) error) error {
	conn, err := p.dial(ctx)
	if err != nil {
		return p.classify(ctx, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	s := &session{hypervisor: p, api: libvirt.NewWithDialer(dialers.NewAlreadyConnected(&streamConn{Conn: conn}))}
	if err := s.api.ConnectToURI(libvirt.QEMUSystem); err != nil {
		return p.classify(ctx, err)
	}
	defer s.api.Disconnect() // Without it libvirtd logs an error.
	if err = s.findPool(); err == nil {
		err = f(s)
	}
	return p.classify(ctx, err)
}

func (p *hypervisor) dial(ctx context.Context) (net.Conn, error) {
	if err := p.limiter.Wait(ctx, ""); err != nil {
		return nil, err
	}
	select {
	case p.dialling <- struct{}{}:
		defer func() { <-p.dialling }()
		return p.endpoint.dial(ctx)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// classify converts err to a provider error of kind Unauthorized or Unknown, unless it is nil or already a provider error.
func (p *hypervisor) classify(ctx context.Context, err error) error {
	if _, classified := errors.AsType[*provider.Error](err); classified || err == nil {
		return err
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	line := strings.Join(strings.Fields(err.Error()), " ") // The message may quote several lines of QEMU's log.
	if hasCode(err, libvirt.ErrAuthFailed, libvirt.ErrAuthUnavailable, libvirt.ErrAccessDenied, libvirt.ErrOperationDenied) {
		return errorf(provider.Unauthorized, "%s: %s: use the read-write socket, as a member of the group libvirt", p.endpoint, line)
	}
	return errorf(provider.Unknown, "%s: %s", p.endpoint, line)
}

// hasCode reports whether libvirt answered with one of the codes.
func hasCode(err error, codes ...libvirt.ErrorNumber) bool {
	e, ok := errors.AsType[libvirt.Error](err)
	return ok && slices.Contains(codes, libvirt.ErrorNumber(e.Code))
}

// ignoreCodes returns nil for an error with one of the codes.
func ignoreCodes(err error, codes ...libvirt.ErrorNumber) error {
	if hasCode(err, codes...) {
		return nil
	}
	return err
}

// findPool looks up the configured storage pool, and records its handle, directory and UUID.
func (s *session) findPool() error {
	pools, _, err := s.api.ConnectListAllStoragePools(1, libvirt.ConnectListStoragePoolsActive)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(pools, func(p libvirt.StoragePool) bool { return p.Name == s.storage })
	if at < 0 {
		// It is not Invalid, because the host may still be starting its pools.
		return errorf(provider.Unknown, "%s has no active storage pool %q: start it with `virsh pool-start`, or set storagePool",
			s.endpoint, s.storage)
	}
	s.pool = pools[at]
	var described libvirtxml.StoragePool
	text, err := s.api.StoragePoolGetXMLDesc(s.pool, 0)
	if err == nil {
		err = described.Unmarshal(text)
	}
	if err != nil {
		return err
	}
	if !slices.Contains([]string{"dir", "fs", "netfs"}, described.Type) {
		return invalid("storage pool %s is of type %s: set storagePool to one of type dir, fs or netfs", s.storage, described.Type)
	}
	s.dir = described.Target.Path
	s.account.Store(new(uuid.UUID(s.pool.UUID).String()))
	return nil
}

// busyTimeout bounds the wait for a volume that another connection is creating or opening.
const busyTimeout = 30 * time.Second

// retryWhileBusy repeats a call on a volume for as long as libvirt refuses it as "still being allocated" or "still in use".
func retryWhileBusy(ctx context.Context, call func() error) error {
	began := time.Now()
	return provider.Await(ctx, 20*time.Millisecond, time.Second, func() (bool, error) {
		err := call()
		if hasCode(err, libvirt.ErrOperationInvalid) && time.Since(began) < busyTimeout {
			return false, nil
		}
		return true, err
	})
}
