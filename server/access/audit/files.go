package audit

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/api/auditchain"
	"github.com/provisionr/provisionr/internal/errs"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
)

// maxRead bounds the bytes that one ReadFile returns.
const maxRead = 1 << 20

// ListFiles describes the trail's files for a backup, oldest first. It leaves out empty ones.
func (t *Trail) ListFiles() (files []*memberv1.AuditFile, err error) {
	names, err := t.files(time.Time{})
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		file, err := t.describe(name)
		if err != nil {
			return nil, err
		}
		if file.Size > 0 {
			files = append(files, file)
		}
	}
	return files, nil
}

// describe returns the day, size and ID of one file. The ID is a prefix of the hash of the file's first record.
func (t *Trail) describe(name string) (*memberv1.AuditFile, error) {
	f, err := os.Open(filepath.Join(t.dir, name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	t.mu.Lock() // The size must not end within a record.
	info, err := f.Stat()
	current := name >= t.today
	t.mu.Unlock()
	if err != nil {
		return nil, err
	}
	if current {
		// Sync, so that a power loss cannot remove bytes that a backup already has. An error is ignored, because a failing disk makes
		// the backup more important.
		_ = f.Sync()
	}
	lines := auditchain.Lines(f)
	lines.Scan()
	return &memberv1.AuditFile{Day: strings.TrimSuffix(name, fileSuffix), Id: auditchain.Hash(lines.Bytes())[:16], Size: info.Size()}, lines.Err()
}

// ReadFile returns the next bytes of a day's file from an offset.
func (t *Trail) ReadFile(date string, offset int64) ([]byte, error) {
	if _, err := time.Parse(time.DateOnly, date); err != nil || offset < 0 {
		return nil, errs.New(errs.Invalid, "cannot read the audit trail of day %q at offset %d", date, offset)
	}
	f, err := os.Open(filepath.Join(t.dir, date+fileSuffix))
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.NewSectionReader(f, offset, maxRead))
	return data, errors.Join(err, f.Close())
}
