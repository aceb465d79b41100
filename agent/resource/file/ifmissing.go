package file

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// leftAlone implements the manifest's option ifMissing, which gives a file its initial content and then leaves it to the program that
// uses it. It reports whether the file must not be written, because it exists and is not just the unmodified default of a package. This
// is derived from the file itself, so there is no record that a crash could lose.
func (f *file) leftAlone(ctx context.Context) (bool, error) {
	if !f.spec.IfMissing || !conffile.Exists(f.host, f.want.Path) {
		return false, nil
	}
	if !f.rewritten {
		unmodified, err := pristine(ctx, f.host, f.want.Path)
		if err != nil {
			return false, err
		}
		f.rewritten = !unmodified
	}
	return f.rewritten, nil
}

// pristine reports whether a file has the content that dpkg records for a configuration file, or rpm for any file.
func pristine(ctx context.Context, h *host.Host, path string) (bool, error) {
	now, err := conffile.Save(h, path)
	if err != nil || now.Link != "" {
		return false, err
	}
	status, err := h.ReadFile("/var/lib/dpkg/status")
	if !errors.Is(err, fs.ErrNotExist) {
		return bytes.Contains(status, fmt.Appendf(nil, "\n %s %x", path, md5.Sum(now.Content))), err
	}
	if !conffile.Exists(h, "/usr/bin/rpm") {
		return false, nil
	}
	// For a file of no package, rpm fails and lists nothing.
	listed, err := h.Commands.Run(ctx, host.Command{Path: "rpm", Args: []string{"-qf", "--qf", `[ %{FILENAMES} %{FILEDIGESTS}\n]`, path}})
	return bytes.Contains(listed.Stdout, fmt.Appendf(nil, " %s %x\n", path, sha256.Sum256(now.Content))), err
}
