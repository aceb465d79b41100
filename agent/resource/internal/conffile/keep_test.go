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
	on := func(name string) string { return filepath.Join(h.Root, name) }
	hosttest.Write(t, h, "etc/f", "theirs")
	if err := errors.Join(os.Chmod(on("etc/f"), 0o640), os.Symlink("f", on("etc/l"))); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/etc/f", "/etc/l", "/etc/new"} {
		for _, content := range []string{"ours", "ours, later"} {
			if err := conffile.Apply(&h, &conffile.File{Path: path, Content: []byte(content), Keep: true}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if b, err := os.ReadFile(on("var/lib/provisionr-agent/before/etc/f~")); err != nil || string(b) != "theirs" {
		t.Errorf("kept: %q, %v", b, err)
	}
	if st, err := conffile.Before(&h, "/etc/f"); err != nil || st.Mode&0o777 != 0o640 {
		t.Errorf("before: mode %o, %v", st.Mode, err)
	}
	if _, err := conffile.Before(&h, "/etc/new"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("before, where nothing was: %v", err)
	}
	for _, path := range []string{"/etc/f", "/etc/l", "/etc/new"} {
		if err := conffile.Apply(&h, &conffile.File{Path: path, Absent: true, Keep: true}); err != nil {
			t.Fatal(err)
		}
	}
	if b, err := os.ReadFile(on("etc/f")); err != nil || string(b) != "theirs" {
		t.Errorf("back: %q, %v", b, err)
	}
	if target, err := os.Readlink(on("etc/l")); err != nil || target != "f" {
		t.Errorf("back: link to %q, %v", target, err)
	}
	if _, err := os.Lstat(on("etc/new")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("ours: %v", err)
	}
}
