package conffile

import (
	"errors"
	"io/fs"
	"syscall"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
)

// Edited returns the file at a path with new content and its current mode and owner. A missing file or a link gets the defaults.
func Edited(h *host.Host, name string, content []byte) (File, error) {
	f := File{Path: name, Content: content}
	st, err := Stat(h, name)
	switch kind := st.Mode & syscall.S_IFMT; {
	case errors.Is(err, fs.ErrNotExist), kind == syscall.S_IFLNK:
		return f, nil
	case err == nil && kind != syscall.S_IFREG:
		return f, errs.New(errs.Conflict, "cannot edit %s: not a regular file", name)
	}
	f.Mode, f.Owner = Mode(st.Mode), &host.Owner{UID: int(st.Uid), GID: int(st.Gid)}
	return f, err
}
