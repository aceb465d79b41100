package backup

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// oneFile is a fake LockFiles with a single file. Lock files are the package files to which pools are pinned. They are backed up as
// encrypted parts beside the archives, and shared between archives.
type oneFile struct {
	path   string
	locked *provisionrv1.LockedFile
}

func (f oneFile) Needed() []*provisionrv1.LockedFile             { return []*provisionrv1.LockedFile{f.locked} }
func (f oneFile) Open(context.Context, []byte) (*os.File, error) { return os.Open(f.path) }

func sourceWith(t *testing.T, content string) Source {
	path, digest := filepath.Join(t.TempDir(), "file"), sha256.Sum256([]byte(content))
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	locked := source
	locked.LockFiles = oneFile{path, &provisionrv1.LockedFile{Sha256: digest[:], Size: int64(len(content))}}
	return locked
}

// restorable returns the content of the file of each backup that the key decrypts, oldest first.
func restorable(dir, key string) string {
	var contents []string
	for _, path := range must(filepath.Glob(filepath.Join(dir, "*.age"))) {
		archive, err := Decrypt(bytes.NewReader(must(os.ReadFile(path))), strings.NewReader(key))
		if err != nil {
			continue
		}
		var out bytes.Buffer
		content := "missing"
		if must(unpackLockFiles(archive, filepath.Join(dir, filesDir), &out)) == 0 {
			files := tar.NewReader(&out)
			must(files.Next())
			content = string(must(io.ReadAll(files)))
		}
		contents = append(contents, content)
	}
	return strings.Join(contents, " ")
}

func storedPartNames(t *testing.T, s *Scheduler) []string {
	return slices.DeleteFunc(must(s.store.list(t.Context(), filesDir)), func(name string) bool { return strings.Contains(name, listPrefix) })
}

// Safeguard: A file of a package lock stays in the destination for as long as a backup needs it.
func TestLockFilesAreStoredOnceAndPruned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		s, key := newHourlyScheduler(dir)
		for _, step := range []struct {
			content, want string
			parts         int
		}{
			// The scheduler retains two backups. want is the file's content in each of them, and parts the number of stored parts.
			{content: "old", want: "old", parts: 1},
			{content: "old", want: "old old", parts: 1}, // Both backups share the part.
			{content: "new", want: "old new", parts: 2},
			{content: "new", want: "new new", parts: 1}, // No backup needs the old part any more.
		} {
			must(s.backUpIfDue(t.Context(), sourceWith(t, step.content)))
			if got, parts := restorable(dir, key), storedPartNames(t, s); got != step.want || len(parts) != step.parts {
				t.Errorf("the backups give %q from %q, want %v", got, parts, step)
			}
			time.Sleep(time.Hour)
		}
	})
}

func TestNewRecipientGetsTheLockFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		before, oldKey := newHourlyScheduler(dir)
		after, newKey := newHourlyScheduler(dir)
		must(before.backUpIfDue(t.Context(), sourceWith(t, "content")))
		time.Sleep(time.Hour)
		must(after.backUpIfDue(t.Context(), sourceWith(t, "content")))
		if a, b := restorable(dir, oldKey), restorable(dir, newKey); a != "content" || b != "content" {
			t.Errorf("the old key gives %q, and the new one %q, want the content from both", a, b)
		}
	})
}

func TestDamagedPartOfALargeFileIsReplaced(t *testing.T) {
	dir, content := t.TempDir(), strings.Repeat("x", partSize)+"end"
	s, key := newHourlyScheduler(dir)
	locked := sourceWith(t, content)
	must(s.backUpIfDue(t.Context(), locked))
	if err := os.Truncate(filepath.Join(dir, storedPartNames(t, s)[1]), 10); err != nil || restorable(dir, key) != "missing" {
		t.Fatalf("the damage is not reported: %v", err)
	}
	must(s.backUpIfDue(t.Context(), locked))
	if restorable(dir, key) != content {
		t.Error("the file cannot be restored")
	}
}

func TestLockFilesAreStoredOnceInS3(t *testing.T) {
	s, _ := newHourlyScheduler(localS3(t))
	for range 2 {
		must(s.backUpIfDue(t.Context(), sourceWith(t, "content")))
	}
	if parts := storedPartNames(t, s); len(parts) != 1 {
		t.Errorf("the bucket has %q, want one part", parts)
	}
}
