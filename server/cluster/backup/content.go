package backup

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Paths inside a backup.
const (
	SnapshotFile = "state.snapshot"
	IdentityDir  = "identity"
)

// Files lays out a backup: a snapshot, and the files of the identity that decrypts its secrets, by name.
func Files(snapshot []byte, identity map[string][]byte) map[string][]byte {
	files := map[string][]byte{SnapshotFile: snapshot}
	for name, data := range identity {
		files[filepath.Join(IdentityDir, name)] = data
	}
	return files
}

// Unpack decrypts a backup with an age key file and checks that its snapshot loads. Unless dir is empty, it writes the
// files to that directory, which must not exist.
func Unpack(encrypted, keyFile io.Reader, dir string) (cluster *provisionrv1.Cluster, taken time.Time, err error) {
	archive, err := Decrypt(encrypted, keyFile)
	if err != nil {
		return nil, taken, err
	}
	if _, cluster, err = state.Verify(bytes.NewReader(archive.Files[SnapshotFile])); err != nil {
		return nil, taken, errs.New(errs.Invalid, "cannot load the snapshot in the backup: %w", err).
			WithHint("use the version of provisionr that wrote the backup, or a newer one")
	}
	if dir != "" {
		if err := extract(archive, dir); err != nil {
			return nil, taken, errs.New(errs.Invalid, "cannot unpack the backup: %w", err).WithHint("give --out a directory that does not exist yet")
		}
	}
	return cluster, archive.Taken, nil
}

func extract(archive Archive, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	for name, data := range archive.Files {
		path := filepath.Join(dir, name)
		// `server restore` tells the operator the age of a snapshot from its modification time.
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600), os.Chtimes(path, archive.Taken, archive.Taken))
		if err != nil {
			return errors.Join(err, os.RemoveAll(dir))
		}
	}
	return nil
}
