//go:build linux

package supervisor

import (
	"context"
	"io"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/host"
)

const (
	// linger is how long output is still read after the command has ended, for a filter such as tee that it did not wait for.
	linger = time.Second
	// pipeSize is the default capacity of a pipe (pipe(7)).
	pipeSize = 64 << 10
)

// output copies a command's two streams. One goroutine reads both, in the order in which they became readable.
type output struct {
	pipes      [2]pipe
	epoll      int
	lingerOver atomic.Bool
	done       chan struct{}
}

type pipe struct {
	r, w *os.File
	to   io.Writer
	// ended means that no process can write to it any more.
	ended bool
}

// newOutput starts copying. After an error the supervisor exits, which closes what was opened.
func newOutput(stdout, stderr io.Writer) (o *output, err error) {
	o = &output{pipes: [2]pipe{{to: stdout}, {to: stderr}}, done: make(chan struct{})}
	if o.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return nil, err
	}
	for i := range o.pipes {
		p := &o.pipes[i]
		if p.r, p.w, err = os.Pipe(); err != nil {
			return nil, err
		}
		// A process that has changed its account may then open /dev/stderr. Nobody else can reach the pipe.
		if err := p.w.Chmod(0o622); err != nil {
			return nil, err
		}
		if err := unix.EpollCtl(o.epoll, unix.EPOLL_CTL_ADD, int(p.r.Fd()), &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(i)}); err != nil {
			return nil, err
		}
	}
	go o.copy()
	return o, nil
}

func (o *output) copy() {
	defer close(o.done)
	data, events := make([]byte, pipeSize), make([]unix.EpollEvent, len(o.pipes))
	for last := false; !last && !(o.pipes[0].ended && o.pipes[1].ended); {
		// The last round empties the pipes, however slow the writers have been.
		last = o.lingerOver.Load()
		ready, err := unix.EpollWait(o.epoll, events, int(linger.Milliseconds()/4))
		if err != nil { // interrupted by a signal
			last = false
			continue
		}
		for _, event := range events[:ready] {
			p := &o.pipes[event.Fd]
			n, err := p.r.Read(data)
			_, _ = p.to.Write(data[:n])
			if p.ended = err != nil; p.ended {
				_ = unix.EpollCtl(o.epoll, unix.EPOLL_CTL_DEL, int(p.r.Fd()), nil)
			}
		}
	}
}

// finish copies the remaining output. It hands a pipe that is still open to a cat process, which discards its data, so that a daemon
// that the command started neither gets SIGPIPE nor blocks.
func (o *output) finish() {
	for i := range o.pipes {
		_ = o.pipes[i].w.Close()
	}
	time.AfterFunc(linger, func() { o.lingerOver.Store(true) })
	<-o.done
	for _, p := range o.pipes {
		if cat, err := (host.Command{Path: "cat", Stdin: p.r}).Prepare(context.Background()); err == nil && !p.ended {
			_ = cat.Start() // The command's result does not depend on it.
		}
	}
}
