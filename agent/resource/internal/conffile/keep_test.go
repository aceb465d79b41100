package conffile_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// Safeguard: An overwritten file's original is restored when its entry leaves the manifest.
func TestTheFirstOriginalIsKeptAndComesBack(t *testing.T) {
	h, _, _ := hosttest.New(t)
	onDisk := func(name string) string { return filepath.Join(h.Root, name) }
	hosttest.Write(t, h, "etc/f", "theirs")
	if err := errors.Join(os.Chmod(onDisk("etc/f"), 0o640), os.Symlink("f", onDisk("etc/l"))); err != nil {
		t.Fatal(err)
	}
	// Overwrite a file, a link and a missing path twice. Only the state before the first write is backed up.
	for _, path := range []string{"/etc/f", "/etc/l", "/etc/new"} {
		for _, content := range []string{"ours", "ours, later"} {
			if err := conffile.Apply(&h, &conffile.File{Path: path, Content: []byte(content), Keep: true}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if b, err := os.ReadFile(onDisk("var/lib/provisionr-agent/before/etc/f~")); err != nil || string(b) != "theirs" {
		t.Errorf("backup = %q, %v, want theirs", b, err)
	}
	if st, err := conffile.StatOriginal(&h, "/etc/f"); err != nil || st.Mode&0o777 != 0o640 {
		t.Errorf("StatOriginal = mode %o, %v, want 640", st.Mode, err)
	}
	if _, err := conffile.StatOriginal(&h, "/etc/new"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("StatOriginal of a new file = %v, want ErrNotExist", err)
	}
	// Removing the managed files restores the originals.
	for _, path := range []string{"/etc/f", "/etc/l", "/etc/new"} {
		if err := conffile.Apply(&h, &conffile.File{Path: path, Absent: true, Keep: true}); err != nil {
			t.Fatal(err)
		}
	}
	if b, err := os.ReadFile(onDisk("etc/f")); err != nil || string(b) != "theirs" {
		t.Errorf("restored content = %q, %v, want theirs", b, err)
	}
	if target, err := os.Readlink(onDisk("etc/l")); err != nil || target != "f" {
		t.Errorf("restored link target = %q, %v, want f", target, err)
	}
	if _, err := os.Lstat(onDisk("etc/new")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("file without an original: %v, want ErrNotExist", err)
	}
}
