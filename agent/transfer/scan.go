package transfer

import (
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// pieceSize is how much is hashed at a time. Checksums depend on it, so it is part of the protocol.
const pieceSize = 256 << 10

// noticeableBytes take a basic cloud disk two seconds to read. Less is not worth a warning.
const noticeableBytes = 256 * mib

// file is a regular file that a scan has found.
type file struct {
	// name is relative to the root of the file system.
	name string
	sum  checksum
	// wasRead is false if the checksum was remembered.
	wasRead bool
}

// scanOrder compares two names by the order in which a scan finds them.
func scanOrder(a, b string) int {
	if a == b {
		return 0
	}
	return slices.Compare(strings.Split(a, "/"), strings.Split(b, "/"))
}

// quietFiles describes the files that cannot change without getting a new ctime. The zero value describes none.
type quietFiles struct {
	changedBefore time.Time
	exceptInodes  map[uint64]bool
}

func (q quietFiles) include(stat *unix.Stat_t) bool {
	return versionOf(stat).changedBefore(q.changedBefore) && !q.exceptInodes[stat.Ino]
}

// A scan computes the checksum of each regular file in a file system, to verify a copy of it on another machine. It uses cached
// checksums for the files that cannot have changed since an earlier scan.
type scan struct {
	// live is true while the services run. The scan then skips files that vanish, and caches the files that have been unchanged for
	// quietFor.
	live     bool
	quietFor time.Duration
	found    func(file) error
	// key is the secret that both machines compute checksums with: the ID of the old machine's [Checksums].
	key string
	// warn is called with the reason if the cache will be of little use, so that the final pass must read much data during the
	// downtime.
	warn func(reason string)

	known  *checksumCache
	quiet  quietFiles
	mac    cipher.AEAD
	buffer []byte
	// bytes is the size of all files so far.
	bytes int64
}

func (s scan) run(ctx context.Context, c *Checksums, root string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	dir, err := os.Open(root)
	if err != nil {
		return err
	}
	defer dir.Close()
	var top unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &top); err != nil {
		return err
	}
	if s.mac, err = newMAC(s.key); err != nil {
		return err
	}
	s.known, s.buffer = c.cacheFor(root, uint64(top.Dev), s.key), make([]byte, pieceSize)
	var cacheProblem error
	if s.live {
		s.quiet, cacheProblem = findQuietFiles(dir, s.quietFor, c.processes)
		// The final scan expects the checksums of an earlier, live scan.
	} else if s.known.scans == 0 {
		cacheProblem = errors.New("the checksums were lost when an agent restarted or a clock was set")
	}
	if cacheProblem != nil {
		s.warn(cacheProblem.Error())
	}
	if err := s.directory(ctx, dir, ""); err != nil {
		return err
	}
	s.known.endScan()
	// Warn if the data without cached checksums, which the final pass must read, is both large and over a tenth of the total.
	if s.live && cacheProblem == nil && s.bytes-s.known.bytes() > max(noticeableBytes, s.bytes/10) {
		s.warn("over a tenth of the data is in files that keep changing, are mapped for writing, are open with O_DIRECT, have hard links " +
			"or are too many to track")
	}
	return nil
}

func (s *scan) directory(ctx context.Context, dir *os.File, name string) error {
	entries, err := dir.Readdirnames(0)
	if err != nil {
		return s.failure(name, err)
	}
	slices.Sort(entries)
	for _, entry := range entries {
		if err := cmp.Or(ctx.Err(), s.entry(ctx, int(dir.Fd()), path.Join(name, entry))); err != nil {
			return err
		}
	}
	return nil
}

// entry scans one directory entry. It never follows a symbolic link or blocks on a pipe, even if a service replaces the file
// concurrently.
func (s *scan) entry(ctx context.Context, dir int, name string) error {
	var stat unix.Stat_t
	if err := unix.Fstatat(dir, path.Base(name), &stat, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return s.failure(name, err)
	}
	kind := stat.Mode & unix.S_IFMT
	isDirOnSameDevice := kind == unix.S_IFDIR && uint64(stat.Dev) == s.known.device
	if kind != unix.S_IFREG && !isDirOnSameDevice {
		return nil
	}
	if sum, ok := s.known.get(&stat); ok {
		s.bytes += stat.Size
		return s.found(file{name: name, sum: sum})
	}
	fd, err := unix.Openat(dir, path.Base(name), unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return s.failure(name, err)
	}
	opened := os.NewFile(uintptr(fd), name)
	defer opened.Close()
	switch err := unix.Fstat(fd, &stat); {
	case err != nil:
		return s.failure(name, err)
	case stat.Mode&unix.S_IFMT == unix.S_IFDIR:
		return s.directory(ctx, opened, name)
	// The file was replaced by something else since the first stat. Treat it as vanished.
	case stat.Mode&unix.S_IFMT != unix.S_IFREG:
		return s.failure(name, unix.ENOENT)
	}
	// A write(2) sets the ctime first, and holds the inode's lock until its data is there. On ext4 this seek waits for that lock, and on
	// XFS every read does. Its result does not matter.
	_, _ = unix.Seek(fd, 0, unix.SEEK_DATA)
	sum, err := s.hash(ctx, io.NewSectionReader(opened, 0, stat.Size))
	if err != nil {
		return s.failure(name, err)
	}
	if s.quiet.include(&stat) { // If the file has changed while it was read, it will never have this version again.
		s.known.put(&stat, sum)
	}
	s.bytes += stat.Size
	return s.found(file{name: name, sum: sum, wasRead: true})
}

// newMAC returns AES-GCM with a key that is derived from a secret.
func newMAC(secret string) (cipher.AEAD, error) {
	key := sha256.Sum256([]byte(secret))
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

// hash returns the SHA-256 of the GMACs (NIST SP 800-38D) of the content's pieces, which is several times faster than hashing the content.
// One nonce is enough, because nothing is encrypted and no GMAC is disclosed.
func (s *scan) hash(ctx context.Context, content io.Reader) (checksum, error) {
	hash, nonce := sha256.New(), make([]byte, s.mac.NonceSize())
	for ctx.Err() == nil {
		n, err := io.ReadFull(content, s.buffer)
		hash.Write(s.mac.Seal(nil, nonce, nil, s.buffer[:n]))
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return checksum(hash.Sum(nil)), nil
		}
		if err != nil {
			return checksum{}, err
		}
	}
	return checksum{}, ctx.Err()
}

// failure wraps an error about a file. During a live scan, it returns nil if a service has merely removed, replaced or leased the file.
func (s *scan) failure(name string, err error) error {
	errno, _ := errors.AsType[unix.Errno](err)
	if s.live && slices.Contains([]unix.Errno{unix.ENOENT, unix.ELOOP, unix.ENXIO, unix.EWOULDBLOCK}, errno) {
		return nil
	}
	return fmt.Errorf("cannot read %q: %w", name, err)
}
