package transfer

import (
	"crypto/rand"
	"maps"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// maxCached limits the checksums that are cached for a file system, to about 30 MiB. Beyond it, the smallest files are evicted.
const maxCached = 400_000

// checksum is a keyed hash of a file's content.
type checksum [16]byte

// Checksums caches the checksums of a machine's files while its disks are moved to another machine. The first pass of the copy fills
// the cache, so that the final pass, during which services are stopped, reads only changed files. The cache is never written to disk,
// because timestamps prove nothing about the content of files after a crash.
type Checksums struct {
	// idMu guards id and the calls of clockWasSet.
	idMu sync.Mutex
	id   string
	// clockWasSet reports whether the clock may have been set since the last call.
	clockWasSet func() bool
	// processes is a glob for the /proc directories of all processes that may write to the files.
	processes string

	// mu is held throughout a scan.
	mu     sync.Mutex
	byRoot map[string]*checksumCache
}

// NewChecksums returns an empty cache for all jobs of one move.
func NewChecksums() *Checksums {
	return &Checksums{id: rand.Text(), clockWasSet: watchClock(), processes: "/proc/[0-9]*", byRoot: map[string]*checksumCache{}}
}

// currentID returns an ID that changes whenever the cache becomes invalid: when the agent restarts, and when the clock is set, because
// a file may then get the same ctime twice. It does not wait for a scan.
func (c *Checksums) currentID() string {
	c.idMu.Lock()
	defer c.idMu.Unlock()
	if c.clockWasSet() {
		c.id = rand.Text()
	}
	return c.id
}

// cacheFor returns the cache of the file system at root. It starts an empty cache if the ID, the key or the device has changed.
func (c *Checksums) cacheFor(root string, device uint64, key string) *checksumCache {
	id := c.currentID()
	if known := c.byRoot[root]; known == nil || known.id != id || known.key != key || known.device != device {
		c.byRoot[root] = &checksumCache{id: id, key: key, device: device, byInode: map[uint64]record{}, limit: maxCached}
	}
	return c.byRoot[root]
}

// A version identifies the state of an inode. It includes the ctime, which programs cannot restore, unlike the size and mtime.
type version struct{ size, mtime, ctime int64 }

func versionOf(stat *unix.Stat_t) version {
	return version{stat.Size, stat.Mtim.Nano(), stat.Ctim.Nano()}
}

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

// checksumCache contains the checksums of one file system. It is keyed by inode, so renames and hard links do not affect it.
type checksumCache struct {
	id, key string
	device  uint64
	byInode map[uint64]record
	scans   int
	limit   int
	// Files of up to tooSmall bytes are not remembered.
	tooSmall int64
}

func (r *checksumCache) get(stat *unix.Stat_t) (checksum, bool) {
	known, ok := r.byInode[stat.Ino]
	if !ok || uint64(stat.Dev) != r.device || known.version != versionOf(stat) {
		return checksum{}, false
	}
	known.lastScan = r.scans
	r.byInode[stat.Ino] = known
	return known.sum, true
}

// put caches a file's checksum. If the cache is full, it raises tooSmall and evicts the files up to that size.
func (r *checksumCache) put(stat *unix.Stat_t, sum checksum) {
	if uint64(stat.Dev) != r.device {
		return
	}
	for len(r.byInode) >= r.limit && stat.Size > r.tooSmall {
		if r.tooSmall = 2*r.tooSmall + 1; stat.Size > r.tooSmall {
			maps.DeleteFunc(r.byInode, func(_ uint64, known record) bool { return known.size <= r.tooSmall })
		}
	}
	if stat.Size > r.tooSmall {
		r.byInode[stat.Ino] = record{versionOf(stat), sum, r.scans}
	}
}

// bytes returns the size of the files whose checksums are remembered.
func (r *checksumCache) bytes() (sum int64) {
	for _, known := range r.byInode {
		sum += known.size
	}
	return sum
}

// endScan forgets the files that a complete scan has not found again.
func (r *checksumCache) endScan() {
	maps.DeleteFunc(r.byInode, func(_ uint64, known record) bool { return known.lastScan != r.scans })
	r.scans++
	r.tooSmall = 0
}
