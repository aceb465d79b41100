package starts

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// RecordUnpacked records the digest of the archive that a directory was unpacked from. A service with the directory in restartOn restarts
// when the digest changes.
func RecordUnpacked(h *host.Host, dir, digest string) error {
	return conffile.Apply(h, &conffile.File{Path: unpackedPath(dir), Content: []byte(digest + "\n"), Mode: 0o600})
}

func unpackedPath(dir string) string { return conffile.StateDir + "/unpacked/" + Sum([]byte(dir)) }

// RecordLink records that the agent writes a symbolic link. Only after that is a link to a directory hashed by its target's name. Releases
// before 0.4.0 recorded such a link as absent, and an upgrade must not make it appear changed.
func RecordLink(h *host.Host, link string) error { return RecordUnpacked(h, link, "link") }

// LinkSum predicts the result of [Hash] for the path link once it is a symbolic link to target. The agent compares that with the hash
// that a service was started with, to decide whether writing the link restarts the service. See readWatched for what is hashed.
func LinkSum(h *host.Host, link, target string) (string, error) {
	hashedPath := filepath.Join(filepath.Dir(link), target)
	if currentTarget, _ := os.Readlink(filepath.Join(h.Root, link)); currentTarget == target {
		hashedPath = link
	} else if !filepath.IsLocal(target) || isDir(h, hashedPath) {
		return Sum([]byte(target)), nil
	}
	now, err := Hash(h, []string{hashedPath})
	return now[hashedPath], err
}

func isDir(h *host.Host, path string) bool {
	info, err := os.Stat(filepath.Join(h.Root, path))
	return err == nil && info.IsDir()
}

// readWatched returns the bytes to hash for a watched path: the content of a file, or the digest recorded for an unpacked directory.
// For a link that points to a directory or outside its own directory, it returns the target's name.
func readWatched(h *host.Host, path string) ([]byte, error) {
	content, err := conffile.Read(h, path, maxFile)
	if err == nil {
		return content, nil
	}
	if isDir(h, path) {
		content, err = conffile.Read(h, unpackedPath(path), maxFile)
	}
	if target, linkErr := os.Readlink(filepath.Join(h.Root, path)); linkErr == nil && !errors.Is(err, fs.ErrNotExist) {
		return []byte(target), nil
	}
	if errors.Is(err, syscall.ENOTDIR) {
		return nil, fs.ErrNotExist
	}
	return content, err
}
