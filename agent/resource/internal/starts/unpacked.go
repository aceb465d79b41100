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

// Unpacked records which archive a directory was unpacked from. For restartOn, that is the directory's content.
func Unpacked(h *host.Host, dir, digest string) error {
	return conffile.Apply(h, &conffile.File{Path: unpackedPath(dir), Content: []byte(digest + "\n"), Mode: 0o600})
}

func unpackedPath(dir string) string { return conffile.StateDir + "/unpacked/" + Sum([]byte(dir)) }

// Linked records that the agent writes a link. Only then does a link to a directory count by its target: releases before 0.4.0
// recorded it as absent, and that must not look like a change.
func Linked(h *host.Host, link string) error { return Unpacked(h, link, "link") }

// LinkSum returns the hash that a path has once it is a link to target.
func LinkSum(h *host.Host, link, target string) (string, error) {
	read := filepath.Join(filepath.Dir(link), target)
	if is, _ := os.Readlink(filepath.Join(h.Root, link)); is == target {
		read = link
	} else if !filepath.IsLocal(target) || isDir(h, read) {
		return Sum([]byte(target)), nil
	}
	now, err := Hash(h, []string{read})
	return now[read], err
}

func isDir(h *host.Host, path string) bool {
	info, err := os.Stat(filepath.Join(h.Root, path))
	return err == nil && info.IsDir()
}

// readWatched returns the content of a watched path. For a link to a directory, or out of its own, that is its target.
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
