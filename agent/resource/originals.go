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

// originalsDir is outside the agent's state directory, so that the backups survive uninstalling the agent.
const originalsDir = "/var/backups/provisionr-originals"

// SaveOriginals moves the backups of the files that the agent replaced from the agent's state directory, which is about to be deleted,
// to a new subdirectory of originalsDir. It returns that subdirectory, or "" if there are no backups.
func SaveOriginals(ctx context.Context, h *host.Host) (string, error) {
	backupDir, found := filepath.Join(h.Root, conffile.KeptDir), false
	err := filepath.WalkDir(backupDir, func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		// The backup of /etc/motd is named etc/motd~. Delete placeholder entries, which contain no original.
		original := strings.TrimSuffix(strings.TrimPrefix(name, backupDir), "~")
		if !conffile.HasBackup(h, original) {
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
	// Use mv instead of os.Rename, because the destination may be on another file system.
	to := originalsDir + "/" + time.Now().UTC().Format("2006-01-02T150405")
	_, err = command.Run(ctx, h, host.Command{Path: "mv", Args: []string{backupDir, filepath.Join(h.Root, to)}})
	return to, err
}
