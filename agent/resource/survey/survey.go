// Package survey lists a machine's accounts, listening ports and units, whether or not the manifest names them. The servers compare the
// surveys of a pool's machines, and warn of one that differs.
//
// Two healthy machines of a pool must have the same survey. It therefore leaves out whatever depends on the moment, on the machine's
// identity, or on the order in which things were installed.
//
// A survey only reads files. It runs systemctl when a service has appeared since the last survey, and searches /proc when a socket has.
package survey

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/sockets"
	"github.com/provisionr/provisionr/internal/machine/pkgsum"
)

// A Surveyor takes the surveys of one machine. It is safe for concurrent use.
type Surveyor struct {
	host   *host.Host
	digest atomic.Value

	mu sync.Mutex
	// services has the services that ran at the last survey, and owners the sockets that listened.
	services map[string]lifetime
	owners   map[sockets.Socket]sockets.Owner
}

// New returns a Surveyor that has taken no survey yet.
func New(h *host.Host) *Surveyor { return &Surveyor{host: h} }

// Digest returns the digest of the last survey, or "" if there was none or it failed.
func (s *Surveyor) Digest() string {
	digest, _ := s.digest.Load().(string)
	return digest
}

// Take returns the items of a new agentv1.Survey.
func (s *Surveyor) Take(ctx context.Context) (map[string]string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	items := map[string]string{}
	// addPorts uses the services that addUnits has found.
	err := errors.Join(s.addAccounts(items), s.addUnits(ctx, items), s.addPorts(items))
	if err != nil {
		items = nil
	}
	s.digest.Store(pkgsum.Of(items))
	return items, err
}
