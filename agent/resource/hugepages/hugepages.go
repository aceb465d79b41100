// Package hugepages sets the kernel's mode for transparent huge pages, immediately and, through tmpfiles.d(5), before services start
// at each boot. When the setting leaves the manifest, the image's own mode returns with the next boot.
package hugepages

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
)

const (
	name     = "hugepages/transparent"
	bootPath = "/etc/tmpfiles.d/provisionr-hugepages.conf"
	// kernelDir has files that list all modes, with the current one in brackets (the kernel's admin-guide/mm/transhuge.rst).
	kernelDir = "/sys/kernel/mm/transparent_hugepage/"
)

// Kind registers the package with the agent.
var Kind = resource.Kind{
	Name: "hugepages", Field: "transparent_huge_pages", BeforeServices: true,
	New: New, Validate: validate, Proofs: proofs,
}

func validate(s *desired.State, v *desired.Validator) {
	v.Optional("mode of transparent huge pages", desired.OneOf("always", "madvise", "never"), s.Pool.TransparentHugePages)
}

// New returns the resource for the mode, if there is one to set or to remove.
func New(s *desired.State, h *host.Host) []converge.Resource {
	mode := s.Pool.GetTransparentHugePages()
	r := &hugePages{host: h, mode: mode, tmpfilesConfig: conffile.File{Path: bootPath, Absent: mode == ""}}
	switch {
	case mode == "" && !conffile.Exists(h, bootPath):
		return nil
	case mode == "": // Only the tmpfiles.d entry has to be removed.
	case s.Machine.GetSharedKernel():
		return []converge.Resource{resource.NeedsOwnKernel(name, "transparentHugePages")}
	case mode == "never":
		r.sysfsPaths = []string{kernelDir + "enabled", kernelDir + "defrag"}
	default: // defrag=always would stall allocations, so it stays as it is.
		r.sysfsPaths = []string{kernelDir + "enabled"}
	}
	for _, path := range r.sysfsPaths {
		r.tmpfilesConfig.Content = fmt.Appendf(r.tmpfilesConfig.Content, "w %s - - - - %s\n", path, mode)
	}
	return []converge.Resource{r}
}

type hugePages struct {
	host           *host.Host
	mode           string
	sysfsPaths     []string
	tmpfilesConfig conffile.File
}

// Name implements converge.Resource.
func (r *hugePages) Name() string { return name }

// Traits implements converge.Resource.
func (*hugePages) Traits() converge.Traits { return converge.Traits{} }

// Check implements converge.Resource.
func (r *hugePages) Check(context.Context) (converge.Change, error) {
	text, err := conffile.Check(r.host, &r.tmpfilesConfig)
	if err != nil {
		return converge.Change{}, err
	}
	for _, path := range r.sysfsPaths {
		modes, err := r.host.ReadFile(path)
		if err != nil {
			return converge.Change{}, fmt.Errorf("cannot read the mode of transparent huge pages: %w", err)
		}
		if !bytes.Contains(modes, []byte("["+r.mode+"]")) {
			text = textdiff.Join(text, fmt.Sprintf("%s: %s, wanted %s", path, bytes.TrimSpace(modes), r.mode))
		}
	}
	return converge.Change{Diff: text}, nil
}

// Apply implements converge.Resource.
func (r *hugePages) Apply(context.Context) error {
	for _, path := range r.sysfsPaths {
		if err := os.WriteFile(filepath.Join(r.host.Root, path), []byte(r.mode), 0o644); err != nil {
			return fmt.Errorf("cannot set the mode of transparent huge pages: %w", err)
		}
	}
	return conffile.Apply(r.host, &r.tmpfilesConfig)
}
