package observe

import (
	"encoding/binary"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/host"
)

// Opens notices when any process opens one of some files (inotify(7)).
type Opens struct {
	fd int
	// watches has the watch descriptor of each path, and opened those that have had an event.
	watches map[string]int
	opened  map[int]bool
	sizes   map[string]int64
}

// Files begins to observe paths. For one that does not exist, it observes the directory, in which a program would look for it. The
// caller must close the result.
func Files(h *host.Host, paths []string) *Opens {
	o := &Opens{watches: map[string]int{}, opened: map[int]bool{}, sizes: map[string]int64{}}
	o.fd, _ = unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK) // Without it, no watch can be added.
	for _, path := range paths {
		name := filepath.Join(h.Root, path)
		if info, err := os.Stat(name); err != nil {
			name = filepath.Dir(name)
		} else if info.Mode().IsRegular() {
			o.sizes[path] = info.Size()
		}
		if watch, err := unix.InotifyAddWatch(o.fd, name, unix.IN_OPEN|unix.IN_ONESHOT); err == nil {
			o.watches[path] = watch
		}
	}
	return o
}

// Size returns the bytes that a path had when the observation began, or 0 if it is no file.
func (o *Opens) Size(path string) int64 { return o.sizes[path] }

// Opened reports whether a path has been opened.
func (o *Opens) Opened(path string) bool {
	var buffer [4096]byte
	for {
		n, err := unix.Read(o.fd, buffer[:])
		if err != nil || n <= 0 {
			break
		}
		// An event has four words, which are the watch, its kind, a cookie and the length of the name that follows.
		for events := buffer[:n]; len(events) >= unix.SizeofInotifyEvent; {
			if binary.NativeEndian.Uint32(events[4:])&unix.IN_OPEN != 0 {
				o.opened[int(binary.NativeEndian.Uint32(events))] = true
			}
			events = events[unix.SizeofInotifyEvent+binary.NativeEndian.Uint32(events[12:]):]
		}
	}
	watch, watched := o.watches[path]
	return watched && o.opened[watch]
}

// Close ends the observation.
func (o *Opens) Close() { _ = unix.Close(o.fd) }
