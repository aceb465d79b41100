package agent

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
)

// Paths, relative to the host's root.
const (
	bootIDPath    = RunDir + "/boot_id"
	kernelBootID  = "/proc/sys/kernel/random/boot_id"
	containerMark = "/run/systemd/container"
)

// bootID returns an ID that changes with each boot. A container shares the kernel's ID with its host, so it gets a random one,
// stored in /run.
func bootID(h host.Host) (string, error) {
	if err := h.MkdirAll(RunDir, 0o755); err != nil {
		return "", errs.New(errs.Internal, "cannot make %s: %w", RunDir, err)
	}
	if _, err := h.ReadFile(containerMark); errors.Is(err, fs.ErrNotExist) {
		if id, err := h.ReadFile(kernelBootID); err == nil {
			return strings.TrimSpace(string(id)), nil
		}
	}
	if id, err := h.ReadFile(bootIDPath); err == nil && len(id) > 0 {
		return strings.TrimSpace(string(id)), nil
	}
	id := rand.Text()
	if err := h.WriteFile(bootIDPath, []byte(id+"\n"), host.Attributes{}); err != nil {
		return "", errs.New(errs.Internal, "cannot write boot id: %w", err)
	}
	return id, nil
}
