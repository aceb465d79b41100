package shipped

import (
	"crypto/md5"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"syscall"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/linux"
)

// missing is the sentinel ctime of a file that does not exist.
const missing = -1

// A keepReason explains why a file is not repaired although it differs from its package.
type keepReason string

const (
	foundChanged keepReason = "found"   // It already differed when the agent first saw the package.
	byCommand    keepReason = "command" // One of the manifest's commands changed it.
)

// file is one file, link or directory of a Debian package, with the result of its last comparison against the package's digest.
type file struct {
	Path string `json:"path"`
	// MD5 is dpkg's digest. Links and directories have none, so they differ only if they are missing.
	MD5 string `json:"md5,omitempty"`
	// Ctime is the change time, in nanoseconds, at which Differs was determined.
	Ctime   int64      `json:"ctime"`
	Differs bool       `json:"differs,omitempty"`
	Stays   keepReason `json:"stays,omitempty"`
	// Repairs counts how often this version of the file has been restored.
	Repairs int `json:"repairs,omitempty"`
}

func (f *file) diskPath(h *host.Host) string { return strings.TrimSuffix(h.Root, "/") + f.Path }

// stat returns the file's change time and mode.
func (f *file) stat(h *host.Host) (ctime int64, mode uint32, err error) {
	var st syscall.Stat_t
	switch err := syscall.Lstat(f.diskPath(h), &st); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return missing, 0, nil
	case err != nil:
		return 0, 0, &fs.PathError{Op: "lstat", Path: f.Path, Err: err}
	}
	return linux.Ctime(&st).UnixNano(), uint32(st.Mode), nil
}

// recheck compares the file with its digest again if its ctime has changed, and reports whether the ctime had changed.
func (f *file) recheck(h *host.Host) (touched bool, err error) {
	ctime, mode, err := f.stat(h)
	if err != nil || ctime == f.Ctime {
		return false, err
	}
	wrongType := f.MD5 != "" && mode&syscall.S_IFMT != syscall.S_IFREG
	differs := ctime == missing || wrongType
	if !differs && f.MD5 != "" {
		sum, err := digest(f.diskPath(h))
		if err != nil {
			return false, err
		}
		differs = sum != f.MD5
	}
	if !differs || ctime == missing {
		f.Stays = "" // There is no edit left to preserve.
	}
	f.Ctime, f.Differs = ctime, differs
	return true, nil
}

func digest(name string) (string, error) {
	content, err := os.OpenFile(name, host.ReadFlags, 0)
	if err != nil {
		return "", err
	}
	defer content.Close()
	sum := md5.New()
	_, err = io.Copy(sum, content)
	return hex.EncodeToString(sum.Sum(nil)), err
}

var (
	software = regexp.MustCompile(`^/(usr|opt|s?bin|lib\w*)/`)
	// Some vendors ship settings beside their programs, without declaring them as configuration files.
	notCode  = regexp.MustCompile(`^/usr/share/doc/|^/(opt|usr/share|usr/local)/([^/]+/)?(etc|conf|config)/`)
	codeName = regexp.MustCompile(`\.(so(\.[0-9.]+)?|jar|war|py|p[lm]|rb|php|[cm]?js|node|lua|tcl|sh|beam|dll|ko)$|/s?bin/[^/.]+$|/jvm/.*/modules$`)
	settings = regexp.MustCompile(`^\.(conf|cfg|ini|json|properties|toml|xml|ya?ml)$`)
)

// isCode reports whether a file is a program or library, as opposed to settings or data, which people and services may change.
func isCode(name string, mode uint32) bool {
	if !software.MatchString(name) || notCode.MatchString(name) || mode&syscall.S_IFMT == syscall.S_IFDIR {
		return false
	}
	executable := mode&syscall.S_IFMT == syscall.S_IFREG && mode&0o111 != 0
	isProgram := executable && !settings.MatchString(path.Ext(name))
	return isProgram || codeName.MatchString(name)
}
