package transfer

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// reportEvery is the time between two reports of the bytes copied. Each is an entry in the servers' log.
	reportEvery = 10 * time.Second
	// A pass that fails is repeated after firstRetry, doubling up to lastRetry. The failure is reported when the pause has reached
	// reportedRetry, after about 15 s: the restart of the holder's agent, or the last job of a timer, must not end a final pass.
	firstRetry, reportedRetry, lastRetry = time.Second, 16 * time.Second, 30 * time.Second
	// mendedAfter is how long an attempt must run for the failure of the one before to be withdrawn. With lastRetry it exceeds the time
	// after which a failure halts a rollout, so that a pass which always fails late does so too.
	mendedAfter = 20 * time.Second
	// vanished is rsync's exit code if files were deleted while it ran.
	vanished = 24
	maxError = 512
)

// options need rsync 3.1.3. Files are written in place, so that a large one resumes where it stopped and needs no room for a second copy.
// Times are compared to the nanosecond. The remote shell only connects rsync to descriptor 3, and ends when the holder does.
var options = []string{
	"--archive", "--hard-links", "--acls", "--xattrs", "--sparse", "--inplace", "--one-file-system", "--delete", "--modify-window=-1",
	"--blocking-io", "--rsh=sh -c 'exec 2>/dev/null 4<&0; cat <&4 >&3 & exec cat <&3'",
}

var errEarly = errors.New("the old machine has yet to reach this pass")

// pass is the heir's work on a job.
type pass struct {
	Rsync
	Job

	mu       sync.Mutex
	progress *agentv1.CopyProgress
}

// receive repeats a pass until it is done or ctx ends.
func (r Rsync) receive(ctx context.Context, j Job) {
	select {
	case <-j.Converged:
	case <-ctx.Done():
		return
	}
	p := &pass{Rsync: r, Job: j, progress: &agentv1.CopyProgress{Final: j.Order.GetFinal()}}
	ctx, cancel := context.WithCancel(ctx)
	var reports sync.WaitGroup
	defer reports.Wait()
	defer cancel()
	reports.Go(func() {
		for p.report(nil); times.Sleep(ctx, reportEvery); {
			p.report(nil)
		}
	})
	for pause := firstRetry; ; {
		err := p.attempt(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			p.report(func(c *agentv1.CopyProgress) { c.Done, c.Verifying, c.Error = true, false, "" })
			return
		case errors.Is(err, errEarly):
			times.Sleep(ctx, firstRetry)
			continue
		case pause >= reportedRetry:
			p.report(func(c *agentv1.CopyProgress) { c.Error = text.Clip(err.Error(), maxError) })
		}
		times.Sleep(ctx, pause)
		pause = min(2*pause, lastRetry)
	}
}

// report sends the progress after an edit, which may be nil.
func (p *pass) report(edit func(*agentv1.CopyProgress)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.progress.Bytes = 0
	for _, path := range p.Order.GetPaths() {
		used, _, _ := p.Filesystems.Usage(path) // The pass itself fails with this error.
		p.progress.Bytes += used
	}
	if edit != nil {
		edit(p.progress)
	}
	p.Report(proto.CloneOf(p.progress))
}

func (p *pass) attempt(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var mends sync.WaitGroup
	defer mends.Wait()
	defer cancel()
	mends.Go(func() {
		if times.Sleep(ctx, mendedAfter) {
			p.report(func(c *agentv1.CopyProgress) { c.Error = "" })
		}
	})
	for _, path := range p.Order.GetPaths() {
		if err := p.copy(ctx, path); err != nil {
			return fmt.Errorf("cannot copy %s: %w", path, err)
		}
	}
	if p.Order.GetFinal() == 0 {
		return nil
	}
	p.report(func(c *agentv1.CopyProgress) { c.Verifying = true })
	for _, path := range p.Order.GetPaths() {
		if err := p.verify(ctx, path); err != nil {
			return fmt.Errorf("cannot verify %s: %w", path, err)
		}
	}
	return nil
}

// copy brings over the files whose size or time differs.
func (p *pass) copy(ctx context.Context, path string) error {
	if _, _, err := p.Filesystems.Usage(path); err != nil {
		return err
	}
	if err := p.Filesystems.Thaw(ctx, path); err != nil {
		return err
	}
	if p.Order.GetFinal() != 0 {
		if err := unlinkDuplicates(ctx, filepath.Join(p.Root, path)); err != nil {
			return err
		}
	}
	_, err := p.pull(ctx, path)
	return err
}

// verify writes a file system out and compares it with the holder's. It mends differences once: a program may have written to a mapped
// file, or kept a file's time.
func (p *pass) verify(ctx context.Context, path string) error {
	for mended := false; ; mended = true {
		// This also shows that nothing else on this machine writes there.
		if err := errors.Join(p.Filesystems.Freeze(ctx, path), p.Filesystems.Thaw(ctx, path)); err != nil {
			return err
		}
		differences, err := p.pull(ctx, path, "--checksum", "--dry-run", "--itemize-changes")
		if err != nil || differences == "" {
			return err
		}
		if mended {
			return fmt.Errorf("the copy still differs after it was repeated: %s", firstLine(differences))
		}
		if _, err := p.pull(ctx, path, "--checksum"); err != nil {
			return err
		}
	}
}

// pull runs rsync once, and returns the beginning of its output.
func (p *pass) pull(ctx context.Context, path string, more ...string) (string, error) {
	dialer := tls.Dialer{Config: p.tls(), NetDialer: &net.Dialer{Timeout: handshakeWithin}}
	dialed, err := dialer.DialContext(ctx, "tcp", p.endpoint(p.Order.GetFrom()))
	if err != nil {
		return "", err
	}
	conn := dialed.(*tls.Conn)
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err := p.greet(conn, path); err != nil {
		return "", err
	}
	var stdout, stderr head
	args := slices.Concat(options, more, []string{"holder::data/", filepath.Join(p.Root, path) + "/"})
	err = runRsync(ctx, conn, args, func(cmd *exec.Cmd, socket *os.File) {
		cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = &stdout, &stderr, []*os.File{socket}
	})
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		if exit.ExitCode() == vanished && p.Order.GetFinal() == 0 {
			return "", nil
		}
		err = errors.New(cmp.Or(firstLine(string(stderr)), "rsync: "+exit.Error()))
	}
	return string(stdout), err
}

// greet asks the holder for a file system, and checks that it fits.
func (p *pass) greet(conn *tls.Conn, path string) error {
	var reply answer
	err := errors.Join(conn.SetDeadline(time.Now().Add(greetWithin)), json.NewEncoder(conn).Encode(request{path, p.Order.GetFinal()}))
	if err == nil {
		err = readLine(conn, &reply)
	}
	switch {
	case err != nil:
		return fmt.Errorf("the old machine does not answer: %w", err)
	case reply.Error != "":
		return fmt.Errorf("on the old machine: %s", reply.Error)
	case reply.Early:
		return errEarly
	}
	_, size, err := p.Filesystems.Usage(path)
	if err != nil {
		return err
	}
	if used := reply.Used[path]; used > size {
		return fmt.Errorf("it has %d MiB of data, and the new disk has room for %d MiB: raise sizeGib in hardware.disks", used>>20, size>>20)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.progress.TotalBytes = 0
	for _, used := range reply.Used {
		p.progress.TotalBytes += used
	}
	return nil
}

// unlinkDuplicates leaves each file of a file system its first name only. rsync restores the hard links that the holder still has, but
// would neither break nor report one that has been broken there since the first pass.
func unlinkDuplicates(ctx context.Context, root string) error {
	var device uint64
	seen := map[uint64]bool{}
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		var is syscall.Stat_t
		switch err := syscall.Lstat(path, &is); {
		case err != nil:
			return &fs.PathError{Op: "lstat", Path: path, Err: err}
		case path == root:
			device = is.Dev
		case entry.IsDir() && is.Dev != device:
			return filepath.SkipDir
		case entry.IsDir(), is.Dev != device:
		case seen[is.Ino]:
			return os.Remove(path)
		case is.Nlink > 1:
			seen[is.Ino] = true
		}
		return nil
	})
}

func firstLine(s string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(s), "\n")
	return line
}
