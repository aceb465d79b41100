//go:build linux

package bake

import (
	"os"
	"slices"
	"strings"
	"time"
)

const (
	dpkgLog = "/var/log/dpkg.log"
	// lookEvery is how often the log's size is noted. Its own times have whole seconds, in which dpkg sets up a dozen packages.
	lookEvery = 2 * time.Millisecond
	// tick is how far the times of files can lag the clock.
	tick = 10 * time.Millisecond
)

// growth says that a log grew to a size between two times.
type growth struct {
	size        int64
	after, upTo time.Time
}

// follow notes how a file grows until the returned function is called.
func follow(file string) (stop func() []growth) {
	var noted []growth
	var size int64
	var last time.Time
	look := func() {
		began := time.Now()
		if info, err := os.Stat(file); err == nil && info.Size() > size {
			size = info.Size()
			noted = append(noted, growth{size, last, time.Now()})
		}
		last = began
	}
	look()
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for ticks := time.Tick(lookEvery); ; look() {
			select {
			case <-quit:
				return
			case <-ticks:
			}
		}
	}()
	return func() []growth {
		close(quit)
		<-done
		look()
		return noted
	}
}

// turn is a time that includes one in which dpkg worked on a package.
type turn struct {
	name        string
	after, upTo time.Time
}

// timeline tells which packages may have written a file.
type timeline []turn

// newTimeline reads lines such as "2026-01-02 03:04:05 configure ssl-cert:all 1.1.2 <none>" (dpkg(1), --log). The work on a package
// lasts until the next line that is no status, or the last line.
func newTimeline(log string, noted []growth) (t timeline) {
	var offset int64
	working := false
	for line := range strings.Lines(log) {
		offset += int64(len(line))
		for len(noted) > 0 && noted[0].size < offset {
			noted = noted[1:]
		}
		words := strings.Fields(line)
		if len(noted) == 0 || len(words) < 4 {
			continue
		}
		if working {
			t[len(t)-1].upTo = noted[0].upTo
		}
		switch words[2] {
		case "install", "upgrade", "configure", "trigproc":
			name, _, _ := strings.Cut(words[3], ":")
			t, working = append(t, turn{name, noted[0].after, noted[0].upTo}), true
		case "startup":
			working = false
		}
	}
	return t
}

// at returns, sorted, the packages that dpkg may have worked on at any of the times of a file.
func (t timeline) at(times ...time.Time) (names []string) {
	for _, turn := range t {
		if slices.ContainsFunc(times, func(at time.Time) bool { return at.Add(tick).After(turn.after) && !at.After(turn.upTo) }) {
			names = append(names, turn.name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
