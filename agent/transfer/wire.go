package transfer

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/linux"
)

const (
	// greetTimeout bounds the exchange that precedes rsync's. It includes writing out a file system.
	greetTimeout = 5 * time.Minute
	// closeTimeout bounds the wait for the last bytes after rsync has ended.
	closeTimeout = 5 * time.Second
	// maxLine bounds a request and an answer, and maxOutput what is kept of each of rsync's outputs.
	maxLine, maxOutput = 16 << 10, 4 << 10
)

// A request is the JSON line with which a replacement machine asks the old machine for a file system. Final is 0 for the first pass of
// the copy.
type request struct {
	Path  string `json:"path"`
	Final int64  `json:"final"`
	// Measure asks for the answer alone.
	Measure bool `json:"measure,omitempty"`
	// List asks for a listing of checksums instead of rsync's protocol.
	List bool `json:"list,omitempty"`
}

// An answer is the old machine's JSON response to a request. Unless Error or Early is set, rsync's protocol follows.
type answer struct {
	Error string `json:"error,omitempty"`
	// Early means that the old machine is not ready for the requested pass yet.
	Early bool `json:"early,omitempty"`
	// Used is the space in use on each file system, by path.
	Used map[string]uint64 `json:"used,omitempty"`
	// Inodes are those in use.
	Inodes map[string]uint64 `json:"inodes,omitempty"`
	// Checksums identifies the agent's cache of checksums, and is their key.
	Checksums string `json:"checksums,omitempty"`
	// Files are the plain paths that are not directories, Missing those that do not exist, and Remote those on a network file system.
	Files   []string `json:"files,omitempty"`
	Missing []string `json:"missing,omitempty"`
	Remote  []string `json:"remote,omitempty"`
}

// readLine decodes one line, and reads nothing beyond it.
func readLine(r io.Reader, into any) error {
	line := make([]byte, maxLine)
	for i := range line {
		if _, err := io.ReadFull(r, line[i:i+1]); err != nil {
			return err
		}
		if line[i] == '\n' {
			return json.Unmarshal(line[:i], into)
		}
	}
	return errors.New("the line is too long")
}

// head keeps the beginning of an output.
type head []byte

func (h *head) Write(p []byte) (int, error) {
	*h = append(*h, p[:min(len(p), maxOutput-len(*h))]...)
	return len(p), nil
}

// runRsync runs rsync to its end. attach gives it a socket that leads to the connection.
func runRsync(ctx context.Context, conn *tls.Conn, args []string, attach func(*exec.Cmd, *os.File)) error {
	cmd, err := host.Command{Path: "rsync", Args: args}.Prepare(ctx)
	if err != nil {
		return err
	}
	ours, theirs, err := socketPair()
	if err != nil {
		return err
	}
	defer ours.Close()
	attach(cmd, theirs)
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if err := errors.Join(conn.SetDeadline(time.Time{}), cmd.Start(), theirs.Close()); err != nil {
		return err
	}
	// rsync notices a broken connection by the end of its input or output, so the errors need no handling here.
	var relays sync.WaitGroup
	relays.Go(func() {
		_, _ = io.Copy(ours, conn)
		_ = ours.CloseWrite()
	})
	relays.Go(func() {
		_, _ = io.Copy(conn, ours)
		_, _ = conn.CloseWrite(), ours.CloseRead()
	})
	err = cmd.Wait()
	_, _ = conn.SetDeadline(time.Now().Add(closeTimeout)), ours.SetDeadline(time.Now().Add(closeTimeout))
	relays.Wait()
	return err
}

func socketPair() (ours *net.UnixConn, theirs *os.File, err error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|linux.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	file, theirs := os.NewFile(uintptr(fds[0]), "socket"), os.NewFile(uintptr(fds[1]), "socket")
	defer file.Close()
	conn, err := net.FileConn(file)
	if err != nil {
		return nil, nil, errors.Join(err, theirs.Close())
	}
	return conn.(*net.UnixConn), theirs, nil
}
