package resource

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// originalsDir outlasts the agent.
const originalsDir = "/var/backups/provisionr-originals"

// SaveOriginals moves the originals of the files that the agent has replaced out of its state, before that is deleted. It returns their
// directory, or "" if there are none.
func SaveOriginals(ctx context.Context, h *host.Host) (string, error) {
	kept, found := filepath.Join(h.Root, conffile.KeptDir), false
	err := filepath.WalkDir(kept, func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		original := strings.TrimSuffix(strings.TrimPrefix(name, kept), "~")
		if !conffile.Kept(h, original) {
			return conffile.Forget(h, original)
		}
		found = true
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) || err == nil && !found {
		return "", nil
	}
	if err := cmp.Or(err, h.MkdirAll(path.Dir(originalsDir), 0o755), h.MkdirAll(originalsDir, 0o700)); err != nil {
		return "", err
	}
	// The directory may be on another file system.
	to := originalsDir + "/" + time.Now().UTC().Format("2006-01-02T150405")
	_, err = command.Run(ctx, h, host.Command{Path: "mv", Args: []string{kept, filepath.Join(h.Root, to)}})
	return to, err
}
