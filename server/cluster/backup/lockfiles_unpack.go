package backup

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"filippo.io/age"

	"github.com/provisionr/provisionr/server/cluster/filestore"
)

// unpackLockFiles recovers the package files to which a backup's pools are pinned. The archive contains only a catalog of these files.
// Their contents are stored as encrypted parts in objectsDir.
//
// It writes the files to w as the tar stream that [filestore.Disk.Load] reads. It skips files that are missing or damaged, and returns
// their number.
func unpackLockFiles(archive Archive, objectsDir string, w io.Writer) (missing int, err error) {
	var files []lockedFile
	if err := json.Unmarshal(archive.Files[catalogFile], &files); err != nil {
		return 0, err
	}
	entries, err := os.ReadDir(objectsDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	parts := storedParts{keys: archive.keys, paths: map[string][]string{}}
	for _, entry := range entries {
		if match := idAndChecksum.FindStringSubmatch(entry.Name()); match != nil {
			parts.paths[match[1]] = append(parts.paths[match[1]], filepath.Join(objectsDir, entry.Name()))
		}
	}
	out := tar.NewWriter(w)
	for _, file := range files {
		// The file is checked first, because an entry of a tar archive cannot be taken back.
		sum := sha256.New()
		if parts.join(sum, file.Parts) != nil || !bytes.Equal(sum.Sum(nil), file.SHA256) {
			missing++
			continue
		}
		if err := out.WriteHeader(filestore.ArchiveHeader(file.SHA256, file.Size)); err != nil {
			return 0, err
		}
		if err := parts.join(out, file.Parts); err != nil {
			return 0, err
		}
	}
	return missing, out.Close()
}

// storedParts reads the encrypted parts into which a backup splits each file.
type storedParts struct {
	keys []age.Identity
	// paths has the copies of each part by its ID. Servers that share a destination have one each, and any of them will do.
	paths map[string][]string
}

// join decrypts the parts with the given IDs and writes them to w in order.
func (p storedParts) join(w io.Writer, ids []string) error {
	for _, id := range ids {
		data, err := []byte(nil), fs.ErrNotExist
		for _, path := range p.paths[id] {
			if data, err = p.decrypt(path); err == nil {
				break
			}
		}
		if err != nil {
			return err
		}
		if _, err := w.Write(data); err != nil {
			return err
		}
	}
	return nil
}

func (p storedParts) decrypt(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	plain, err := age.Decrypt(file, p.keys...)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(plain, partSize))
}
