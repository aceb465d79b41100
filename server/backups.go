package server

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/backup"
	"github.com/provisionr/provisionr/server/state"
)

// Paths inside a backup.
const (
	BackupSnapshot = "state.snapshot"
	BackupIdentity = "identity"
)

// backupFiles returns a linearizable snapshot and the identity that decrypts its secrets: the two inputs of [Restore].
func (s *Server) backupFiles() (map[string][]byte, error) {
	var snapshot bytes.Buffer
	if err := s.node.SaveSnapshot(&snapshot); err != nil {
		return nil, err
	}
	// For a few seconds after a restore, a server may lack the data key. Its backup could not be restored.
	if err := checkCanDecrypt(s.id, s.store.Read()); err != nil {
		return nil, err
	}
	files := map[string][]byte{BackupSnapshot: snapshot.Bytes()}
	for _, name := range identityFiles {
		data, err := os.ReadFile(filepath.Join(s.id.dir, name))
		if err != nil {
			return nil, err
		}
		files[filepath.Join(BackupIdentity, name)] = data
	}
	return files, nil
}

// UnpackBackup decrypts a backup with an age key file and checks that its snapshot loads. Unless dir is empty, it writes the
// files to that directory, which must not exist.
func UnpackBackup(encrypted, keyFile io.Reader, dir string) (cluster *provisionrv1.Cluster, taken time.Time, err error) {
	archive, err := backup.Decrypt(encrypted, keyFile)
	if err != nil {
		return nil, taken, err
	}
	if _, cluster, err = state.Verify(bytes.NewReader(archive.Files[BackupSnapshot])); err != nil {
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

func extract(archive backup.Archive, dir string) error {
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
