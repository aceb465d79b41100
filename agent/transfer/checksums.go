package transfer

import (
	"crypto/rand"
	"maps"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// maxRemembered bounds the checksums that are kept for a file system, at about 30 MiB. Beyond it, the smallest files are forgotten.
const maxRemembered = 400_000

// checksum is a keyed hash of a file's content.
type checksum [16]byte

// Checksums remembers the checksums of a machine's own files from one pass to the next. It is never stored, because timestamps prove
// nothing about the content of files after a crash.
type Checksums struct {
	// idMu guards id and the calls of clockWasSet.
	idMu sync.Mutex
	id   string
	// clockWasSet reports whether the clock may have been set since the last call.
	clockWasSet func() bool
	// processes matches the directories of all processes that may write to the files.
	processes string

	// mu is held throughout a scan.
	mu     sync.Mutex
	byRoot map[string]*remembered
}

// NewChecksums returns an empty memory for all jobs of one move.
func NewChecksums() *Checksums {
	return &Checksums{id: rand.Text(), clockWasSet: watchClock(), processes: "/proc/[0-9]*", byRoot: map[string]*remembered{}}
}

// currentID changes whenever the checksums are lost: when the agent restarts, and when the clock is set, because a file may then get the
// same ctime twice. It does not wait for a scan.
func (c *Checksums) currentID() string {
	c.idMu.Lock()
	defer c.idMu.Unlock()
	if c.clockWasSet() {
		c.id = rand.Text()
	}
	return c.id
}

// of returns what is known of the file system at root.
func (c *Checksums) of(root string, device uint64, key string) *remembered {
	id := c.currentID()
	if known := c.byRoot[root]; known == nil || known.id != id || known.key != key || known.device != device {
		c.byRoot[root] = &remembered{id: id, key: key, device: device, byInode: map[uint64]record{}, limit: maxRemembered}
	}
	return c.byRoot[root]
}

// version tells the states of an inode apart. Programs can restore the size and mtime, but not the ctime.
type version struct{ size, mtime, ctime int64 }

func versionOf(is *unix.Stat_t) version { return version{is.Size, is.Mtim.Nano(), is.Ctim.Nano()} }

// changedBefore reports whether a change at or after a time would give the file another ctime.
func (v version) changedBefore(t time.Time) bool {
	changed := time.Unix(0, v.ctime)
	if changed.Nanosecond() == 0 { // ext4 with small inodes stores whole seconds.
		changed = changed.Add(time.Second)
	}
	return changed.Before(t)
}

type record struct {
	version
	sum checksum
	// lastScan is the number of the last scan that found the file unchanged.
	lastScan int
}

// remembered holds the checksums of one file system. It knows no names, so renames and hard links cannot mislead it.
type remembered struct {
	id, key string
	device  uint64
	byInode map[uint64]record
	scans   int
	limit   int
	// Files of up to tooSmall bytes are not remembered.
	tooSmall int64
}

func (r *remembered) get(is *unix.Stat_t) (checksum, bool) {
	known, ok := r.byInode[is.Ino]
	if !ok || uint64(is.Dev) != r.device || known.version != versionOf(is) {
		return checksum{}, false
	}
	known.lastScan = r.scans
	r.byInode[is.Ino] = known
	return known.sum, true
}

func (r *remembered) put(is *unix.Stat_t, sum checksum) {
	if uint64(is.Dev) != r.device {
		return
	}
	for len(r.byInode) >= r.limit && is.Size > r.tooSmall {
		if r.tooSmall = 2*r.tooSmall + 1; is.Size > r.tooSmall {
			maps.DeleteFunc(r.byInode, func(_ uint64, known record) bool { return known.size <= r.tooSmall })
		}
	}
	if is.Size > r.tooSmall {
		r.byInode[is.Ino] = record{versionOf(is), sum, r.scans}
	}
}

// bytes returns the size of the files whose checksums are remembered.
func (r *remembered) bytes() (sum int64) {
	for _, known := range r.byInode {
		sum += known.size
	}
	return sum
}

// endScan forgets the files that a complete scan has not found again.
func (r *remembered) endScan() {
	maps.DeleteFunc(r.byInode, func(_ uint64, known record) bool { return known.lastScan != r.scans })
	r.scans++
	r.tooSmall = 0
}
