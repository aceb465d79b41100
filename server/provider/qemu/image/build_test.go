//go:build linux

package image

import (
	"encoding/binary"
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// discard must rename the source trees before deleting anything in them, because a partly deleted tree would look like a finished one.
// The test observes the order with inotify.
func TestTreesMoveBeforeTheyAreDeleted(t *testing.T) {
	b := &Builder{Dir: t.TempDir()}
	trees := b.Dir + "/trees"
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err := errors.Join(err, os.MkdirAll(trees+"/tree", 0o755)); err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	_, err = unix.InotifyAddWatch(fd, trees, unix.IN_MOVE_SELF|unix.IN_DELETE)
	if err := errors.Join(err, b.discard(trees)); err != nil {
		t.Fatal(err)
	}
	events := make([]byte, 1024)
	_, err = unix.Read(fd, events)
	if mask := binary.NativeEndian.Uint32(events[4:]); err != nil || mask&unix.IN_MOVE_SELF == 0 {
		t.Errorf("first event %#x, %v; want a move", mask, err)
	}
	if left, err := os.ReadDir(b.Dir); err != nil || len(left) > 0 {
		t.Errorf("the cache contains %v, %v; want it empty", left, err)
	}
}
