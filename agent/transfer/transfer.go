package transfer

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/pki"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// A Job is one machine's part in one pass of copying a slot's data from an old machine to its replacement. The first pass runs while the
// services are up, and the final pass after they have stopped.
type Job struct {
	Order *agentv1.Copy
	// Address is the machine's own.
	Address string
	// Certificate returns the agent's identity.
	Certificate func() (*tls.Certificate, error)
	// Converged is closed once the machine matches the desired state that has the order.
	Converged <-chan struct{}
	// Checksums is shared by the jobs of a move.
	Checksums *Checksums
	// Report is called with the replacement's progress, and may retain its argument.
	Report func(*agentv1.CopyProgress)
	// Warn tells the operator that the services will be stopped for longer than the plan has estimated. Each pass may repeat a message.
	Warn   func(message string)
	Logger *slog.Logger
}

// warnOfReading warns that the final pass cannot rely on the checksums that the first one has computed for a file system.
func (j Job) warnOfReading(path, reason string) {
	const format = "the move may have to read all of %s while the services are stopped, which takes longer than planned, because %s"
	j.Warn(fmt.Sprintf(format, path, reason))
}

// paths returns the mount points and plain paths to copy.
func (j Job) paths() []string { return slices.Concat(j.Order.GetPaths(), j.Order.GetPlainPaths()) }

func (j Job) isPlain(path string) bool { return slices.Contains(j.Order.GetPlainPaths(), path) }

// Storage measures and freezes the data at paths of one kind.
type Storage interface {
	// Usage returns what the data takes, and the most that it could take. It fails if the path cannot be copied.
	Usage(path string) (host.Usage, error)
	// Freeze writes the data out and makes it read-only. It fails while a file is open for writing.
	Freeze(ctx context.Context, path string) error
	// Thaw undoes Freeze, if that was called.
	Thaw(ctx context.Context, path string) error
}

// Rsync does jobs on a real machine.
type Rsync struct {
	// Filesystems handles the mount points, and Plain the plain paths.
	Filesystems, Plain Storage
	// Port is the one that the old machine listens on.
	Port int
	// Root is the directory that all paths are below. Dir takes temporary files.
	Root, Dir string

	// If not zero, these override the constants of the same names, for tests.
	measureEvery, repeatEvery, quietFor time.Duration
}

// Run does a job until ctx ends, or the replacement has done the final pass. None of its processes outlives it.
func (r Rsync) Run(ctx context.Context, j Job) error {
	if j.Order.GetReceives() {
		r.receive(ctx, j)
		return nil
	}
	return r.send(ctx, j)
}

func (r Rsync) storage(j Job, path string) Storage {
	if j.isPlain(path) {
		return r.Plain
	}
	return r.Filesystems
}

func (r Rsync) endpoint(address string) string {
	return net.JoinHostPort(address, strconv.Itoa(r.Port))
}

// tls returns the configuration of either side. The servers vouch for the peer's key, so neither authorities nor clocks matter.
func (j Job) tls() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert, SessionTicketsDisabled: true,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return j.Certificate() },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return j.Certificate() },
		VerifyConnection: func(cs tls.ConnectionState) error {
			if len(cs.PeerCertificates) == 0 || pki.CertFingerprint(cs.PeerCertificates[0]) != j.Order.GetPeerKey() {
				return errors.New("the peer is not the other machine of this slot")
			}
			return nil
		},
	}
}
